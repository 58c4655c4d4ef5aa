"""Installs the libraries of other projects, and returns the commands for the programs in tests/schemas."""

import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
SOURCES, TOOLS = ROOT / "tests/schemas", ROOT / "target/schema-suites"


def install(folder: Path, *commands: Sequence[str | Path]) -> None:
    """Runs the commands that create a folder, unless it exists."""
    if not folder.exists():
        try:
            for command in commands:
                subprocess.run(command, check=True)
        except BaseException:
            shutil.rmtree(folder, ignore_errors=True)
            raise


def environment(name: str, interpreter: str, packages: Sequence[str]) -> str:
    """Returns the interpreter of a virtual environment with these packages."""
    folder = TOOLS / name
    program = f"{folder}/bin/python"
    install(folder, [interpreter, "-m", "venv", folder], [program, "-m", "pip", "install", "--quiet", *packages])
    return program


def python(source: str, folder: Path) -> list[str]:
    """A program with Confluent's client and ours. Also compiles the .proto files into the folder, for all programs."""
    packages = ["confluent-kafka[avro,protobuf,json]==2.16.2", "grpcio-tools", "opentelemetry-api"]
    program = environment("python", sys.executable, packages)
    protoc = ["-m", "grpc_tools.protoc", f"-I{SOURCES}", f"--python_out={folder}", "--include_imports"]
    files = [f"--descriptor_set_out={folder}/order.binpb", "order.proto", "money.proto"]
    subprocess.run([program, *protoc, *files], check=True)
    return ["env", f"PYTHONPATH={folder}:{ROOT}/clients/python/src", program, str(SOURCES / source)]


def node(source: str) -> list[str]:
    """A program with Confluent's serializers and our library."""
    subprocess.run([ROOT / "examples/node/run.sh", "--build"], check=True)
    folder, package = TOOLS / "node", "@confluentinc/schemaregistry@1.10.1"
    install(folder, ["npm", "install", "--silent", "--ignore-scripts", "--prefix", folder, package])
    return ["env", f"NODE_PATH={folder}/node_modules", "node", str(SOURCES / source)]


def go(module: str) -> list[str]:
    """The program of a module."""
    subprocess.run(["go", "build", "-o", TOOLS / module, "."], cwd=SOURCES / module, check=True)
    return [str(TOOLS / module)]


def java(jars: str, source: str) -> list[str]:
    """A program with the libraries that JARS-jars.xml lists."""
    folder = TOOLS / jars
    copy = ["dependency:copy-dependencies", f"-DoutputDirectory={folder}"]
    install(folder, ["mvn", "--quiet", "--batch-mode", "--file", f"{SOURCES}/{jars}-jars.xml", *copy])
    return ["java", "-cp", f"{folder}/*", str(SOURCES / source)]
