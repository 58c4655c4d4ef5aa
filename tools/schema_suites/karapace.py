"""Follows "Move the schemas" in docs/guides/from-kafka.md, from a real Karapace and a real Kafka."""

import json
import os
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from benchmarks.kafka_protocol import is_open, kafka
from kafka_suites.mirror import mirror_maker
from servers import Cluster, Process, dev, free_addresses, wait_until

from .clients import check_decoded
from .tools import SOURCES, environment, python


def get(url: str) -> Any:
    """Returns the answer of a registry."""
    with urllib.request.urlopen(url) as answer:
        return json.load(answer)


@contextmanager
def old_registry(bootstrap: str) -> Iterator[str]:
    """Runs Karapace, with Avro's own library in place of its fork. Yields its URL."""
    checkout = Path(os.environ["KARAPACE"])
    lines = (checkout / "requirements/requirements.txt").read_text().splitlines()
    packages = ["avro==1.12.0", *(line for line in lines if "==" in line and "#" not in line)]
    program = environment("karapace", "python3.12", packages)
    [address] = free_addresses(1)
    settings = {"bootstrap_uri": bootstrap, "port": address.partition(":")[2], "log_level": "WARNING"}
    variables = [f"PYTHONPATH={checkout}/src", *(f"karapace_{name}={value}" for name, value in settings.items())]
    with Process("Karapace", ["env", *variables, program, SOURCES / "start_karapace.py"]):
        url = f"http://{address}"
        wait_until("Karapace leads", lambda: is_open(address) and get(f"{url}/master_available")["master_available"])
        yield url


def contents(url: str) -> dict[str, Any]:
    """The levels and the versions in a registry, with the deleted ones."""
    found = {"level": get(f"{url}/config")["compatibilityLevel"], "live": sorted(get(f"{url}/subjects"))}
    for subject in get(f"{url}/subjects?deleted=true"):
        name = urllib.parse.quote(subject, safe="")
        if subject in found["live"]:
            found[f"{subject} level"] = get(f"{url}/config/{name}?defaultToGlobal=true")["compatibilityLevel"]
            found[f"{subject} live"] = get(f"{url}/subjects/{name}/versions")
        for number in get(f"{url}/subjects/{name}/versions?deleted=true"):
            version = get(f"{url}/subjects/{name}/versions/{number}?deleted=true")
            found[f"{subject} {number}"] = (version["id"], version["schema"], version.get("references") or [])
    return found


def check_contents(cluster: Cluster, expected: dict[str, Any], when: str) -> None:
    """The registry must have exactly these contents."""
    found = contents(cluster.http_url().rstrip("/"))
    if keys := [key for key in expected | found if found.get(key) != expected.get(key)]:
        lines = [f"{key}: {found.get(key)}, and not {expected.get(key)}" for key in keys]
        sys.exit("\n".join([*lines, f"failed: the registries differ after {when}"]))


def karapace(binary: Path) -> None:
    """Moves schemas and records. They must keep their ids, and the clients must go on."""
    with (
        tempfile.TemporaryDirectory() as name,
        dev(binary, "--http-listen=127.0.0.1:0", "--kafka-listen=127.0.0.1:0") as cluster,
    ):
        folder = Path(name)
        program = python("moving.py", folder)

        def application(step: str, url: str, bootstrap: str) -> bytes:
            return subprocess.check_output([*program, step], env=os.environ | {"URL": url, "KAFKA": bootstrap})

        def is_copied(topic: str) -> bool:
            if topic not in cluster.run("topic list").split():
                return False
            records = cluster.run(f"consume {topic} --from-beginning --until-end --output json")
            return len(records.splitlines()) >= len(values[topic])

        with kafka(1) as real, old_registry(real.bootstrap) as url:
            values = json.loads(application("write", url, real.bootstrap))
            expected = contents(url)
            for when in ("the import", "a second import"):
                print(cluster.run(f"schema import {url}"), end="")
                check_contents(cluster, expected, when)
            with mirror_maker(real.bootstrap, cluster.kafka_bootstrap(), 1, folder, ""):
                wait_until("all records are copied", lambda: all(map(is_copied, values)))
        application("read", cluster.http_url().rstrip("/"), cluster.kafka_bootstrap())
        check_contents(cluster, expected, "the serializers have registered their schemas again")
        for topic in values:
            check_decoded(cluster, topic, values[topic])
        cluster.run(f"schema export {folder}/export.json")
        with dev(binary, "--http-listen=127.0.0.1:0") as other:
            other.run(f"schema import {folder}/export.json")
            check_contents(other, expected, "the import of a file")
        highest = max(version[0] for version in expected.values() if isinstance(version, tuple))
        new = cluster.json(f"schema register new-value {SOURCES}/order.avsc")["id"]
        if new <= highest:
            sys.exit(f"failed: a new schema has the id {new}, and Karapace has given {highest}")
    print("ok: schemas and records have moved from Karapace and Kafka, and have kept their ids")
