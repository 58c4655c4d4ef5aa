"""Compares our JSON of random records with Google's library, for each .proto file that protoc accepts.

    protobuf_records.py URL FOLDER

It needs the topic `protobuf` with one partition and full validation, and the compatibility NONE. It leaves out files
that need editions. It prints an object with the failure of each file, or null.
"""

import json
import re
import sys
import tempfile
import urllib.error
import urllib.request
from base64 import b64decode, b64encode
from collections.abc import Iterator
from importlib import resources
from pathlib import Path
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, json_format
from grpc_tools import protoc
from protobuf_values import Messages, difference

# The message types of each file, and the records of each type.
TYPES = 8
RECORDS = 10
SUBJECT = "protobuf-value"
BUILT_IN = re.compile(r"google/protobuf/(any|descriptor|duration|empty|field_mask|struct|timestamp|wrappers)\.proto")


class Failure(Exception):
    """We refuse something, or differ from Google's library."""


class Server:
    """The HTTP port of a broker."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.end_offset = 0

    def call(self, path: str, body: str | None = None) -> str:
        """The text of an answer."""
        try:
            with urllib.request.urlopen(self.url + path, body.encode() if body else None) as answer:
                return answer.read().decode()
        except urllib.error.HTTPError as error:
            raise Failure(error.read().decode()) from None

    def post_schema(self, path: str, text: str, references: list[Any]) -> Any:
        """Registers a schema, or looks it up."""
        body = {"schemaType": "PROTOBUF", "schema": text, "references": references}
        return json.loads(self.call(path, json.dumps(body)))

    def write_and_read(self, records: list[Any], on_write: str, on_read: str) -> list[Any]:
        """Writes records, and reads them again."""
        self.call(f"/topics/protobuf/records?input=json{on_write}", json.dumps(records))
        self.end_offset += len(records)
        lines = self.call(f"/topics/protobuf/records?from={self.end_offset - len(records)}{on_read}")
        return [json.loads(line) for line in lines.split("\n")[: len(records)]]


def compile_file(path: Path, folder: Path) -> list[tuple[Any, str]]:
    """The descriptor and the text of each import, and then of the file. Empty if protoc refuses it."""
    roots = [parent for parent in path.parents if parent.is_relative_to(folder)]
    roots += [*(root / "src" for root in roots if (root / "src").is_dir()), resources.files("grpc_tools") / "_proto"]
    with tempfile.NamedTemporaryFile() as out:
        if protoc.main(["protoc", *(f"-I{root}" for root in roots), "--include_imports", f"-o{out.name}", str(path)]):
            return []
        files = descriptor_pb2.FileDescriptorSet.FromString(out.read()).file
    paths = [next(root / file.name for root in roots if (root / file.name).exists()) for file in files]
    return [(file, path.read_text(errors="replace")) for file, path in zip(files, paths, strict=True)]


def register(server: Server, files: list[tuple[Any, str]]) -> Any:
    """Registers the last file after its imports."""
    versions: dict[str, Any] = {}
    for file, text in files:
        if not BUILT_IN.fullmatch(file.name):
            references = [versions[name] for name in file.dependency if name in versions]
            answer = server.post_schema(f"/subjects/{SUBJECT}/versions", text, references)
            versions[file.name] = {"name": file.name, "subject": SUBJECT, "version": answer["version"]}
    return answer


def message_types(declared: Any, scope: str, outer: list[int]) -> Iterator[tuple[str, list[int]]]:
    """The full name and the indexes of each message."""
    for index, message in enumerate(declared):
        name = f"{scope}.{message.name}".lstrip(".")
        if not message.options.map_entry:
            yield name, [*outer, index]
            yield from message_types(message.nested_type, name, [*outer, index])


def prefix_of(schema_id: int, indexes: list[int]) -> bytes:
    """The bytes in front of a message. The indexes are below 64."""
    numbers = [0] if indexes == [0] else [len(indexes), *indexes]
    return b"\0" + schema_id.to_bytes(4, "big") + bytes(2 * number for number in numbers)


def as_json(message: Any, **options: bool) -> Any:
    """Google's JSON."""
    return json_format.MessageToDict(message, descriptor_pool=message.DESCRIPTOR.file.pool, **options)


def check_copies(records: list[Any], prefix: bytes, messages: list[Any]) -> None:
    """Compares as text, because NaN is not equal to itself, and -0.0 is equal to 0.0."""
    for record, message in zip(records, messages, strict=True):
        value = record["value"]
        data = b64decode(value["base64"]) if isinstance(value, dict) else value.encode()
        if not data.startswith(prefix):
            raise Failure(f"a copy begins with {data[:10]!r}, and not with {prefix!r}")
        copy = as_json(type(message).FromString(data.removeprefix(prefix)))
        if json.dumps(copy, sort_keys=True) != json.dumps(as_json(message), sort_keys=True):
            raise Failure(f"a copy differs: {message.DESCRIPTOR.name}{difference(copy, as_json(message))}")


def compare(server: Server, version: int, prefix: bytes, messages: list[Any]) -> None:
    """Decodes messages of one type. Then encodes our JSON in both forms, and Google's."""
    name = messages[0].DESCRIPTOR.full_name
    written = [{"value": {"base64": b64encode(prefix + one.SerializeToString()).decode()}} for one in messages]
    decoded = server.write_and_read(written, "", "&decode")
    for record, message in zip(decoded, messages, strict=True):
        googles = as_json(message, preserving_proto_field_name=True, always_print_fields_with_no_presence=True)
        if found := record.get("value_problem") or difference(record["value"], googles):
            raise Failure(f"{name} {found}")
    decoded += server.write_and_read(written, "", "&decode&iso_times")
    check_copies(server.write_and_read(decoded, "&encode", ""), prefix, messages * 2)
    records = [{"value": json.dumps(as_json(message))} for message in messages]
    options = f"&encode&schema_version={version}&message=.{name}"
    check_copies(server.write_and_read(records, options, ""), prefix, messages)


def try_file(server: Server, files: list[tuple[Any, str]]) -> None:
    """Tries the largest message types of the last file. Its name is the seed of the records."""
    registered = register(server, files)
    references = registered.get("references", [])
    pool = descriptor_pool.DescriptorPool()
    for file, _ in files:
        pool.Add(file)
    declared = message_types(file.message_type, file.package, [])
    types = {pool.FindMessageTypeByName(name): indexes for name, indexes in declared if max(indexes) < 64}
    source = Messages(file.name, list(types))
    for descriptor in sorted(types, key=lambda one: -len(one.fields))[:TYPES]:
        try:
            messages = [source.message(descriptor) for _ in range(RECORDS)]
        except RecursionError:
            continue  # The message requires itself.
        # Validation finds the subject by the name of the message.
        server.post_schema(f"/subjects/{descriptor.full_name}/versions", registered["schema"], references)
        compare(server, registered["version"], prefix_of(registered["id"], types[descriptor]), messages)
    # Generated code must find the version that was registered as text.
    generated = b64encode(file.SerializeToString()).decode()
    server.post_schema(f"/subjects/{SUBJECT}", generated, references)


def main(server: Server, folder: Path) -> None:
    """Tries each file."""
    results: dict[str, str | None] = {}
    for path in sorted(folder.rglob("*.proto")):
        name = str(path.relative_to(folder))
        files = compile_file(path, folder)
        if not files or any(file.syntax == "editions" for file, _ in files):
            continue
        try:
            try_file(server, files)
            results[name] = None
        except Failure as failure:
            results[name] = str(failure)
        except TypeError as error:
            # Google's library refuses some files that protoc accepts.
            print(f"skipped {name}: {error!r:.100}", file=sys.stderr)
    json.dump(results, sys.stdout)


if __name__ == "__main__":
    main(Server(sys.argv[1]), Path(sys.argv[2]).resolve())
