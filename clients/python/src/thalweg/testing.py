"""Helps to test applications: a temporary server, and records for handlers.

With pytest, make a fixture of the server:

```python
@pytest.fixture(scope="session")
def client():
    with thalweg.testing.start_dev() as server, thalweg.Client(server.address) as client:
        yield client
```
"""

import os
import shutil
import subprocess
import tempfile
import weakref
from collections.abc import Mapping
from os import PathLike
from typing import Self

from ._records import Data, Headers, Record, to_bytes

__all__ = ["DevServer", "make_record", "start_dev"]


class DevServer:
    """A running `thalweg dev`. The end of a `with` block, or of the program, stops it."""

    address: str
    """The address for `thalweg.Client`."""

    def __init__(self, child: subprocess.Popen[str], folder: str) -> None:
        self._stop = weakref.finalize(self, _stop, child, folder, os.getpid())

    def stop(self) -> None:
        """Ends the server, and deletes its data."""
        self._stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def _stop(child: subprocess.Popen[str], folder: str, owner: int) -> None:
    if os.getpid() == owner:
        with child:
            child.kill()
        shutil.rmtree(folder, ignore_errors=True)


def start_dev(*flags: str, binary: str | PathLike[str] | None = None) -> DevServer:
    """Starts `thalweg dev` with free ports and without data, and waits until it is ready.

    The program is `binary`, or THALWEG_BINARY, or `thalweg` of the PATH. It gets the flags too.
    """
    program = binary or os.environ.get("THALWEG_BINARY") or "thalweg"
    if not shutil.which(program):
        raise FileNotFoundError(f"cannot find {program}; put it on the PATH, or set THALWEG_BINARY")
    folder = tempfile.mkdtemp(prefix="thalweg-")
    ports = [f"--{flag}=127.0.0.1:0" for flag in ("listen", "kafka-listen", "http-listen")]
    child = subprocess.Popen(
        [program, "dev", f"--data-dir={folder}", *ports, *flags],
        env={name: value for name, value in os.environ.items() if not name.startswith("THALWEG_")},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        text=True,
    )
    server = DevServer(child, folder)
    for line in child.stdout or ():
        if line.startswith("ready on "):
            server.address = line.split()[2]
            return server
    server.stop()
    raise RuntimeError("thalweg dev has ended; its log says why")


def make_record(
    value: Data,
    *,
    key: Data = None,
    headers: Headers = (),
    topic: str = "test",
    partition: int = 0,
    offset: int = 0,
    timestamp_ms: int = 0,
) -> Record:
    """Returns a record as a handler gets it."""
    pairs = headers.items() if isinstance(headers, Mapping) else headers
    encoded = tuple((name, to_bytes(data)) for name, data in pairs)
    return Record(topic, partition, offset, timestamp_ms, to_bytes(key), to_bytes(value), encoded)
