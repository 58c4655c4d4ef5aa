"""Tiered storage against an S3 server: writes beside its work, moves of partitions, and reads of old records."""

import os
import re
import socket
import socketserver
import subprocess
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from statistics import median
from urllib.parse import urlsplit

import servers

from .common import Settings, Table

# What the proxy adds to each GET, in seconds.
DELAY = 0.03
TIERED = "-c remote.storage.enable=true -c local.retention.ms=1 -c segment.bytes=128MiB"


class SlowProxy(socketserver.ThreadingTCPServer):
    """Passes connections on to the S3 server. Counts the requests, and delays each GET."""

    daemon_threads = True
    gets = 0
    requests = 0

    def finish_request(self, client: socket.socket | tuple[bytes, socket.socket], _address: object) -> None:
        assert isinstance(client, socket.socket)
        endpoint = urlsplit(os.environ["S3_ENDPOINT"])
        with socket.create_connection((endpoint.hostname, endpoint.port or 80)) as server, suppress(OSError):
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=copy_answers, args=(server, client), daemon=True).start()
            while data := client.recv(1 << 20):
                if data.startswith((b"GET /", b"HEAD /", b"PUT /", b"POST /", b"DELETE /")):
                    self.requests += 1
                if data.startswith(b"GET "):
                    self.gets += 1
                    time.sleep(DELAY)
                server.sendall(data)
            server.shutdown(socket.SHUT_RDWR)


def copy_answers(server: socket.socket, client: socket.socket) -> None:
    buffer = memoryview(bytearray(1 << 20))
    with suppress(OSError):
        while count := server.recv_into(buffer):
            client.sendall(buffer[:count])


@contextmanager
def cluster_at(settings: Settings, endpoint: str, brokers: int) -> Iterator[servers.Cluster]:
    store = f"s3://{os.environ['S3_BUCKET']}?region=us-east-1&endpoint={endpoint}"
    flags = ["--object-store", store, "--object-store-interval", "1s"]
    with servers.separate(settings.binary, brokers=brokers, broker_flags=lambda _node: flags) as cluster:
        yield cluster


def fill(cluster: servers.Cluster, topic: str, megabytes: int) -> None:
    """Creates a topic with one partition, whose records are only in the store."""
    cluster.run(f"topic create {topic} -p 1 {TIERED} -c write.caching=true -c remote.max.lag.ms=3s")
    for written in range(0, megabytes, 2_000):
        cluster.run(f"bench produce --topic {topic} --record-size 1000 --records {min(2_000, megabytes - written)}000")
        servers.wait_until("all is uploaded", lambda: cluster.json(f"topic usage {topic}")[0]["log_bytes"] == 0)
    os.sync()


def seconds_to_move(cluster: servers.Cluster, topic: str) -> float:
    times = []
    for _ in range(5):
        other = 3 - cluster.json(f"topic describe {topic}")["partitions"][0]["leader"]
        began = time.monotonic()
        cluster.run(f"topic reassign {topic} --replicas {other} --wait")
        times.append(time.monotonic() - began)
    return median(times)


def write_p99(settings: Settings, cluster: servers.Cluster, configs: str) -> float:
    """In milliseconds, at 20 MB/s with fsync."""
    flags = f"--rate 20000 --seconds {settings.size(15, 0.1)} {configs.replace('-c ', '--config ')}"
    return float(cluster.json(f"bench produce {flags}")["p99_us"]) / 1000


def download_mb_per_second(endpoint: str, prefix: str, key_pattern: str = r".*\.log") -> float:
    """Downloads the objects below the prefix whose keys match, eight at a time. The default selects segments."""
    bucket = f"{endpoint}/{os.environ['S3_BUCKET']}"
    login = f'user = "{os.environ["AWS_ACCESS_KEY_ID"]}:{os.environ["AWS_SECRET_ACCESS_KEY"]}"'
    curl = ["curl", "--silent", "--fail", "--noproxy", "*", "--config", "-", "--aws-sigv4", "aws:amz:us-east-1:s3"]
    curl += ["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]
    listed = subprocess.check_output([*curl, f"{bucket}?list-type=2&prefix={prefix}"], input=login, text=True)
    objects = re.findall(r"<Key>([^<]*)</Key>.*?<Size>(\d+)", listed)
    objects = [(key, size) for key, size in objects if re.fullmatch(key_pattern, key)]
    began = time.monotonic()
    urls = [f"{bucket}/{key}" for key, _ in objects]
    command = [*curl, "--parallel", "--parallel-max", "8", "--parallel-immediate", "--no-progress-meter", *urls]
    subprocess.run(command, input=login, text=True, stdout=subprocess.DEVNULL, check=True)
    return sum(int(size) for _, size in objects) / 1e6 / (time.monotonic() - began)


def measure(settings: Settings) -> Table:
    """The S3 server shares the processors and the disk with the brokers."""
    yield ["case", "result", "comparison", "ratio"]
    with cluster_at(settings, os.environ["S3_ENDPOINT"], 2) as cluster, ThreadPoolExecutor() as pool:
        fill(cluster, "small", settings.size(100, 1))
        fill(cluster, "large", settings.size(10_000, 10))
        large, small = (seconds_to_move(cluster, topic) for topic in ("large", "small"))
        yield ["move of 10 GB, against 100 MB, s", large, small, large / small]
        alone = write_p99(settings, cluster, "-c segment.bytes=128MiB")
        reader = pool.submit(cluster.run, f"bench fetch --topic large --rate 100000 --seconds {settings.size(15, 0.1)}")
        beside = write_p99(settings, cluster, f"{TIERED} -c remote.max.lag.ms=2s")
        reader.result()
        yield ["p99 of writes beside uploads and a reader, against alone, ms", beside, alone, beside / alone]
    with SlowProxy(("127.0.0.1", 0), socketserver.BaseRequestHandler) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        endpoint, megabytes = f"http://127.0.0.1:{proxy.server_address[1]}", settings.size(2_000, 10)
        with cluster_at(settings, endpoint, 1) as cluster:
            fill(cluster, "old", megabytes)
            cluster_id = cluster.json("cluster describe")["cluster_id"]
            plain = median(download_mb_per_second(endpoint, cluster_id) for _ in range(3))
            proxy.gets = 0
            read = cluster.json(f"bench fetch --topic old --records {megabytes}000")["mb_per_second"]
            yield ["reading in order, against a parallel download, MB/s", read, plain, read / plain]
            yield ["requests for each GB that is read", proxy.gets / megabytes * 1000, "", ""]
        proxy.shutdown()
