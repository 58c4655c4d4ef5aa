"""Finds and runs the programs of other projects."""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path
from typing import Any

from servers import Process

ROOT = Path(__file__).resolve().parent.parent.parent
# The time limit for one program, in seconds.
LIMIT = 1200


@cache
def tool(name: str) -> str:
    """Returns the path of a tool, and installs it if it is missing."""
    return subprocess.run([ROOT / "tools/tool", name], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def jvm(jars: str) -> list[str]:
    """Returns the start of a command for Java with the libraries of a tool."""
    return ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", f"{tool(jars)}/*"]


def java(main_class: str, arguments: str, version: str = "4.4") -> list[str]:
    """Returns the command for a class below org.apache.kafka. The arguments are separated by spaces."""
    jars = "kafka-3-jars" if version == "3.9" or main_class.startswith("connect.") else "kafka-jars"
    return [*jvm(jars), f"org.apache.kafka.{main_class}", *arguments.split()]


def run(command: Sequence[str], *wanted: str, **environment: str) -> None:
    """Runs a command. It must succeed, and its output must match each pattern."""
    done = subprocess.run(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        env=os.environ | environment,
        timeout=LIMIT,
        check=False,
    )
    missing = [pattern for pattern in wanted if not re.search(pattern, done.stdout, re.MULTILINE)]
    if done.returncode != 0 or missing:
        sys.exit(f"{done.stdout[-20_000:]}\nfailed: {' '.join(command)}: code {done.returncode}, missing {missing}")


def events(process: Process, name: str) -> Iterator[Any]:
    """The events of a VerifiableProducer or VerifiableConsumer that have this name."""
    lines = process.log.read_text().splitlines(keepends=True)
    return (json.loads(line) for line in lines if f'"name":"{name}"' in line and line.endswith("\n"))
