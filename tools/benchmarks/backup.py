"""Backups in an S3 server: writes beside an upload, the restore rate, and the cost of a point with many partitions."""

import os
import secrets
import signal
import socketserver
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any
from unittest import mock

import servers

from .common import Settings, Table
from .partitions import write_to_each
from .tier import SlowProxy, download_mb_per_second

BUCKET = "bench"
# The number of points or restores for a median.
ROUNDS = 3
# The aim for the pause of commits, in milliseconds.
PAUSE_AIM = 200


def can_store(endpoint: str) -> bool:
    """The port opens before the server can store an object. The first write creates the bucket."""
    login = f"{os.environ['AWS_ACCESS_KEY_ID']}:{os.environ['AWS_SECRET_ACCESS_KEY']}"
    curl = ["curl", "--silent", "--fail", "--noproxy", "*", "--max-time", "5", "--user", login]
    curl += ["--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    curl += ["--request", "PUT", "--data-binary", "@-", f"{endpoint}/{BUCKET}/ready"]
    return subprocess.run(curl, input=bytes(65_536), stdout=subprocess.DEVNULL, check=False).returncode == 0


@contextmanager
def s3_server() -> Iterator[str]:
    """Runs an empty SeaweedFS, and sets the variables for brokers and for tier.py. Yields its endpoint."""
    weed = subprocess.check_output([Path(__file__).parent.parent / "tool", "weed"], text=True).strip()
    command = [weed, "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]
    command += ["-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=256", "-volume.max=50"]
    command += ["-s3", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]
    flags = [f"-{part}.{port}" for part in ("s3", "master", "volume", "filer") for port in ("port", "port.grpc")]
    addresses = servers.free_addresses(len(flags))
    command += [f"{flag}={address.split(':')[1]}" for flag, address in zip(flags, addresses, strict=True)]
    endpoint = f"http://{addresses[0]}"
    variables = {"S3_ENDPOINT": endpoint, "S3_BUCKET": BUCKET}
    variables |= {"AWS_ACCESS_KEY_ID": "broker", "AWS_SECRET_ACCESS_KEY": secrets.token_hex(20)}
    with (
        mock.patch.dict(os.environ, variables),
        tempfile.TemporaryDirectory() as folder,
        servers.Process("weed", command, Path(folder)) as server,
    ):
        servers.wait_until("the S3 server stores objects", lambda: can_store(endpoint))
        yield endpoint
        # A graceful stop takes ten seconds.
        server.stop(signal.SIGKILL)


@contextmanager
def slow_proxy() -> Iterator[tuple[SlowProxy, str]]:
    """Yields a proxy of the S3 server, and its endpoint."""
    with SlowProxy(("127.0.0.1", 0), socketserver.BaseRequestHandler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        yield proxy, f"http://127.0.0.1:{proxy.server_address[1]}"
        proxy.shutdown()


def cluster_at(settings: Settings, endpoint: str, brokers: int) -> AbstractContextManager[servers.Cluster]:
    """Runs a cluster that takes points only on request."""
    flags = ["--backup", f"s3://{BUCKET}?region=us-east-1&endpoint={endpoint}", "--backup-interval", "0s"]
    return servers.separate(settings.binary, brokers=brokers, broker_flags=lambda _node: flags)


def take_point(cluster: servers.Cluster) -> Any:
    taken = cluster.json("backup create")
    if taken["point"]["state"] != "complete":
        sys.exit(f"failed: the point is not complete: {taken}")
    return taken


def write_p99(settings: Settings, cluster: servers.Cluster) -> float:
    """In milliseconds, at 20 MB/s with fsync. A sample is short, so that several fit into one upload."""
    flags = f"--topic live --rate 20000 --seconds {settings.size(0.5, 0.1)}"
    return float(cluster.json(f"bench produce {flags}")["p99_us"]) / 1000


def writes_beside_upload(settings: Settings, endpoint: str) -> Table:
    """Leaves a point in the store."""
    with cluster_at(settings, endpoint, 1) as cluster, ThreadPoolExecutor() as pool:
        cluster.run("topic create old live --partitions 4")
        cluster.run(f"bench produce --topic old --record-size 1000 --records {settings.size(700_000, 20_000)}")
        os.sync()
        usual = median(write_p99(settings, cluster) for _ in range(9))
        upload = pool.submit(take_point, cluster)
        samples = [write_p99(settings, cluster)]
        while not upload.done():
            samples.append(write_p99(settings, cluster))
        upload.result()
        # The upload has ended during the last sample.
        beside = median(samples[:-1] or samples)
        yield ["p99 of writes while a point is uploaded, against the usual, ms", beside, usual, beside / usual]


def restore_mb_per_second(cluster: servers.Cluster) -> float:
    cluster.lose_volumes()
    servers.wait_until("the broker is active", lambda: any(not one["fenced"] for one in cluster.json("broker list")))
    os.sync()
    began = time.monotonic()
    restored = cluster.json("backup restore")
    return float(restored["point"]["bytes"]) / 1e6 / (time.monotonic() - began)


def restore_rate(settings: Settings) -> Table:
    with slow_proxy() as (_, endpoint), cluster_at(settings, endpoint, 1) as cluster:
        plain = median(download_mb_per_second(endpoint, "backups", ".*/data/.*") for _ in range(ROUNDS))
        restore = median(restore_mb_per_second(cluster) for _ in range(ROUNDS))
        yield ["restore, against a parallel download, MB/s", restore, plain, restore / plain]


@dataclass
class Cost:
    """The medians of several points."""

    pause_ms: float
    requests: float


def cost_of_points(settings: Settings, cluster: servers.Cluster, proxy: SlowProxy, busy_partitions: int) -> Cost:
    """Each busy partition gets a record before each point."""
    pauses, requests = [], []
    for _ in range(ROUNDS):
        if busy_partitions:
            write_to_each(cluster, busy_partitions)
        # The expiry that follows a point sends requests too. Each point counts with its own expiry.
        time.sleep(settings.size(1, 0.3))
        proxy.requests = 0
        pauses.append(take_point(cluster)["pause_us"] / 1000)
        time.sleep(settings.size(1, 0.3))
        requests.append(proxy.requests)
    return Cost(median(pauses), median(requests))


def many_partitions(settings: Settings) -> Table:
    """The partitions have one replica. Idle partitions have a record, which an earlier point has uploaded."""
    partitions = settings.size(10_000, 100)
    with s3_server(), slow_proxy() as (proxy, endpoint), cluster_at(settings, endpoint, 3) as cluster:
        cluster.run("topic create few --partitions 10 --replication-factor 1")
        cluster.run("produce few --key-separator :", "".join(f"{key}:x\n" for key in range(100)))
        take_point(cluster)
        few = cost_of_points(settings, cluster, proxy, 0)
        cluster.run(f"topic create events --partitions {partitions} --replication-factor 1")
        busy = cost_of_points(settings, cluster, proxy, partitions)
        idle = cost_of_points(settings, cluster, proxy, 0)
    for state, cost in (("idle", idle), ("busy", busy)):
        case = f"pause of commits with 10,000 {state} partitions, against the aim, ms"
        yield [case, cost.pause_ms, PAUSE_AIM, cost.pause_ms / PAUSE_AIM]
    for state, cost in (("idle", idle), ("busy", busy)):
        case = f"requests for a point with 10,000 {state} partitions, against 10 idle ones"
        yield [case, cost.requests, few.requests, cost.requests / few.requests]


def measure(settings: Settings) -> Table:
    """The S3 server shares the processors and the disk with the brokers."""
    yield ["case", "result", "comparison", "ratio"]
    with s3_server() as endpoint:
        yield from writes_beside_upload(settings, endpoint)
        yield from restore_rate(settings)
    yield from many_partitions(settings)
