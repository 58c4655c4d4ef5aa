"""Builds and runs the drivers: one small program for each library, which takes a job and prints events."""

import base64
import json
import os
import signal
import subprocess
import tempfile
import threading
import zlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any, Self

import servers

ROOT = Path(__file__).resolve().parents[2]
LIBRARIES = ["python", "asyncio", "go", "typescript", "rust"]
# The time limit for a condition, in seconds.
WAIT_LIMIT = 120

Json = dict[str, Any]
_installing = threading.Lock()


class Failure(Exception):
    """A library does not do what a scenario expects."""


def wait_for(what: str, condition: Callable[[], object]) -> None:
    """Polls the condition until it is true."""
    if not servers.poll(condition, WAIT_LIMIT, 0.1):
        raise Failure(f"waited {WAIT_LIMIT} s until {what}")


def tool(name: str) -> str:
    """Returns the path of a tool, and installs it if necessary."""
    return subprocess.check_output([ROOT / "tools/tool", name], text=True).strip()


def installed(name: str, *command: str) -> Path:
    """Returns a folder beside the tools. The command has filled it, and gets the folder as its last argument."""
    folder = (ROOT / "target/ci-tools").resolve() / f"{name}-{zlib.crc32(repr(command).encode())}"
    with _installing:
        if not (folder / "installed").exists():
            subprocess.run([*command, folder], check=True)
            (folder / "installed").touch()
    return folder


def python_packages(name: str, *packages: str) -> Path:
    """Returns a folder for PYTHONPATH that has these packages."""
    pip = [tool("python-grpc"), "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--upgrade"]
    return installed(name, *pip, *packages, "--target")


def npm_packages(name: str, *packages: str) -> Path:
    """Returns a folder `node_modules` that has these packages."""
    return installed(name, "npm", "install", "--silent", "--no-audit", *packages, "--prefix") / "node_modules"


def otel_sdk(library: str) -> dict[str, str]:
    """Returns the variables with which a driver finds OpenTelemetry's SDK."""
    if library not in ("python", "asyncio"):
        return {}
    return {"OTEL_SDK_FOLDER": str(python_packages("opentelemetry", "opentelemetry-sdk==1.46.2"))}


@cache
def go_program(module: Path, package: str, name: str) -> list[str]:
    """Builds a driver in Go. Returns its command."""
    program = ROOT / "target/clients" / name
    with _installing:
        subprocess.run(["go", "build", "-o", program, package], cwd=module, check=True)
    return [str(program)]


def build(library: str) -> list[str]:
    """Builds a library and its driver. Returns the driver's command."""
    if library in ("python", "asyncio"):
        # Both tools share one environment.
        tool("fastavro")
        python = tool("python-grpc")
        folder = ROOT / "clients/python"
        return ["env", f"PYTHONPATH={folder}/src", python, f"{folder}/conformance/{library}_driver.py"]
    if library == "go":
        return go_program(ROOT / "clients/go", "./internal/conformance", "go-driver")
    if library == "typescript":
        # This compiles the library only if it has changed, so it does not disturb examples that run.
        subprocess.run([ROOT / "examples/node/run.sh", "--build"], check=True)
        return ["node", str(ROOT / "clients/typescript/conformance/driver.js")]
    program = ROOT / "target/debug/examples/conformance-driver"
    if not program.exists():
        raise SystemExit(f"failed: {program} is missing: `cargo test --workspace --no-run` builds it")
    return [str(program)]


def encode(data: bytes | str | None) -> str | None:
    """Returns the form of a key or a value in jobs and events."""
    return None if data is None else base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def message(value: bytes | str | None, key: bytes | str | None = None, **more: Any) -> Json:
    """Returns one line of the input of the job `produce`."""
    return {"key": encode(key), "value": encode(value), "headers": [], **more}


def text(event: Json) -> str:
    """Returns the value of an event, without the spaces that make a record large."""
    return base64.b64decode(event["value"]).decode().rstrip()


class Driver:
    """A running driver. The end of its `with` block kills it."""

    def __init__(self, command: Sequence[str], job: Json, variables: Mapping[str, str]) -> None:
        self.job = job
        self._events: list[Json] = []
        self._errors = tempfile.TemporaryFile()  # noqa: SIM115 (closed in __exit__)
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("THALWEG_")}
        self.child = subprocess.Popen(
            [*command, json.dumps(job)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            env={**inherited, **variables},
        )
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        # A kill can cut the last line.
        self._events.extend(json.loads(line) for line in self.child.stdout or () if line.endswith(b"\n"))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, failure: BaseException | None, _traceback: object) -> None:
        self.kill()
        if failure:
            failure.add_note(f"{self.job}\n  last events: {str(self._events[-2:])[:600]}\n  log: {self.log()[-2000:]}")
        self._errors.close()

    def log(self) -> str:
        """Returns the standard error so far."""
        return os.pread(self._errors.fileno(), 1 << 20, 0).decode(errors="replace")

    def events(self, kind: str = "") -> list[Json]:
        """Returns the events so far: all, or those of one kind."""
        return [event for event in list(self._events) if kind in ("", event["event"])]

    def values(self, kind: str = "finished") -> list[str]:
        """Returns the values of the events of one kind so far."""
        return [text(event) for event in self.events(kind)]

    def wait(self, kind: str, count: int = 1) -> list[Json]:
        """Waits for so many events of one kind."""
        self.wait_until(f"there are {count} events `{kind}`", lambda: len(self.events(kind)) >= count)
        return self.events(kind)

    def wait_until(self, what: str, condition: Callable[[], object]) -> None:
        """Waits for a condition. Fails at once if the driver has ended."""

        def holds() -> object:
            was_running = self._reader.is_alive()
            if not (result := condition()) and not was_running:
                raise Failure(f"the driver ended before {what}")
            return result

        wait_for(what, holds)

    def send(self, messages: Iterable[Json]) -> None:
        """Gives messages to the job `produce`."""
        assert self.child.stdin
        self.child.stdin.write("".join(json.dumps(one) + "\n" for one in messages).encode())
        self.child.stdin.flush()

    def finish(self, code: int = 0) -> Self:
        """Ends the input, waits for the end, and checks the exit code."""
        assert self.child.stdin
        self.child.stdin.close()
        wait_for("the driver has ended", lambda: self.child.poll() is not None)
        self._reader.join()
        if self.child.returncode != code:
            raise Failure(f"the driver ended with code {self.child.returncode}, not {code}")
        return self

    def error(self) -> Json:
        """Waits until the job has failed. Returns the error."""
        return self.finish(code=1).wait("error")[0]

    def stop(self) -> Self:
        """Asks a consumer to stop, and waits until it has."""
        self.child.send_signal(signal.SIGTERM)
        return self.finish()

    def kill(self) -> None:
        """Ends the driver without warning."""
        self.child.kill()
        self.child.wait()
        self._reader.join()
