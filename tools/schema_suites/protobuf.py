"""Compares us with protoc, and our JSON of Protobuf records with Google's library."""

import json
import os
import subprocess
import sys
from pathlib import Path

from servers import dev

from .differences import expect_listed
from .tools import SOURCES, environment


def protobuf(binary: Path) -> None:
    """Registers all .proto files below $PROTOS, and validates, decodes and encodes random records for them."""
    folder = os.environ.get("PROTOS") or sys.exit("set PROTOS to a folder with .proto files")
    program = environment("protobuf", sys.executable, ["grpcio-tools==1.86.1", "protobuf==7.37.1"])
    with dev(binary, "--http-listen=127.0.0.1:0") as cluster:
        settings = "--config value.schema.validation=full --config value.subject.name.strategy=record"
        cluster.run(f"topic create protobuf --partitions 1 {settings}")
        cluster.run("schema configure --compatibility none")
        command = [program, "-B", str(SOURCES / "protobuf_records.py"), cluster.http_url().rstrip("/"), folder]
        results: dict[str, str | None] = json.loads(subprocess.check_output(command))
    failures = [f"{name}: {why:.500}" for name, why in results.items() if why]
    agreeing = len(results) - len(failures)
    expect_listed("protobuf", failures, f"{agreeing} of {len(results)} files agree with Google's tools")
