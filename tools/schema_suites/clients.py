"""Lets the clients of other projects and our libraries read each other's records."""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from servers import Cluster, dev

from .tools import SOURCES, go, java, node, python

# Each format has a topic of its name, and all clients write this value.
VALUES = {
    "avro": {"id": "ü"},
    "json": {"id": "ü"},
    "protobuf": {"id": "ü", "total": {"cents": 5}, "counts": {"a": 1}},
}
WRITERS = {"avro": 7, "json": 6, "protobuf": 6}


def check_decoded(cluster: Cluster, topic: str, expected: list[object]) -> None:
    """The command line must print exactly these values."""
    lines = cluster.run(f"consume {topic} --from-beginning --until-end --decode").splitlines()
    if list(map(json.loads, lines)) != expected:
        sys.exit(f"failed: {topic} has {lines}, and not {expected}")


def exchange(cluster: Cluster, folder: Path, token: str) -> None:
    """Each client writes its records to files, and reads all files. Then the records go to topics that validate."""
    confluent = python("serializers.py", folder)
    ours = [python("libraries/library.py", folder), node("libraries/library.cjs"), go("libraries")]
    programs = [confluent, node("serializers.cjs"), *ours, go("franz-go"), java("flink", "FlinkAvro.java")]
    if token:
        # The first client registers, and the others must find its version. So Protobuf now comes as text first.
        programs.reverse()
    variables = {"URL": cluster.http_url().rstrip("/"), "TOKEN": token, "SOURCES": str(SOURCES)}
    environment = os.environ | variables | {"BOOTSTRAP": cluster.bootstrap, "KAFKA": cluster.kafka_bootstrap()}
    for step in ("write", "read"):
        for program in programs:
            subprocess.run([*program, step], cwd=folder, env=environment, check=True)
    versions = {one["subject"]: one["version"] for one in cluster.json("schema list")}
    if set(versions.values()) != {1}:
        sys.exit(f"failed: the clients have not found each other's versions: {versions}")
    for topic in VALUES:
        cluster.run(f"topic create {topic} --partitions 1 --config value.schema.validation=full")
    subprocess.run([*confluent, "produce"], cwd=folder, env=environment, check=True)
    for topic, value in VALUES.items():
        check_decoded(cluster, topic, [value] * WRITERS[topic])


def clients(binary: Path) -> None:
    """Runs the clients without access control, and with it."""
    for access in ("off", "required"):
        with tempfile.TemporaryDirectory() as name:
            folder, token = Path(name), ""
            (folder / "admin").write_text(os.urandom(16).hex())
            flags = [] if access == "off" else ["--access-control=required", f"--admin-token-file={folder}/admin"]
            with dev(binary, "--http-listen=127.0.0.1:0", "--kafka-listen=127.0.0.1:0", *flags) as cluster:
                if flags:
                    cluster.client_flags = [f"--token-file={folder}/admin"]
                    cluster.run(f"acl add app write subject:* {' '.join(VALUES)}")
                    token = cluster.run("token create app").strip()
                exchange(cluster, folder, token)
    print("ok: Confluent's serializers, franz-go, Flink and our libraries, with and without access control")
