"""Compares our JSON of Avro records with fastavro."""

import json
import os
import subprocess
import sys
from pathlib import Path

from servers import dev

from .differences import expect_listed
from .tools import SOURCES, environment


def fastavro(binary: Path) -> None:
    """Decodes and encodes random records for all .avsc files below $AVSC."""
    folder = os.environ.get("AVSC") or sys.exit("set AVSC to a folder with .avsc files")
    program = environment("fastavro", sys.executable, ["fastavro==1.16.0"])
    with dev(binary, "--http-listen=127.0.0.1:0") as cluster:
        cluster.run("topic create avro --partitions 1")
        command = [program, "-B", str(SOURCES / "avro_records.py"), cluster.http_url().rstrip("/"), folder]
        results: dict[str, str | None] = json.loads(subprocess.check_output(command))
    failures = [f"{name}: {why:.1000}" for name, why in results.items() if why]
    if not results:
        sys.exit(f"failed: {folder} has no .avsc file that fastavro can use")
    summary = f"the records of {len(results) - len(failures)} of {len(results)} files agree with fastavro"
    expect_listed("fastavro", failures, summary)
