"""Compares our JSON of random records with fastavro, for each .avsc file that fastavro can use.

    avro_records.py URL FOLDER

It needs the topic `avro` with one partition. It prints an object with the failure of each file, or null.
"""

import decimal
import io
import json
import sys
import urllib.error
import urllib.request
from base64 import b64decode, b64encode
from pathlib import Path
from typing import Any

import fastavro
from avro_values import Value, Values, agrees, branch_name
from fastavro.schema import SchemaParseException, UnknownType, fullname

RECORDS = 20


class Failure(Exception):
    """We refuse something, or differ from fastavro."""


class Server:
    """The HTTP port of a broker."""

    def __init__(self, url: str) -> None:
        self.url = url
        self.end_offset = 0
        self.subjects = 0

    def call(self, path: str, body: str | None = None, method: str | None = None) -> str:
        """The text of an answer."""
        request = urllib.request.Request(self.url + path, body.encode() if body else None, method=method)
        try:
            with urllib.request.urlopen(request) as answer:
                return answer.read().decode()
        except urllib.error.HTTPError as error:
            raise Failure(error.read().decode()) from None

    def register(self, text: str, used: dict[str, str]) -> tuple[str, int]:
        """Registers a schema after those that it uses. Returns its subject and its id."""
        references: list[Any] = []
        for name, schema in [*used.items(), ("", text)]:
            self.subjects += 1
            subject = str(self.subjects)
            answer = self.add_version(subject, {"schema": schema, "references": references})
            references.append({"name": name, "subject": subject, "version": 1})
        return subject, json.loads(answer)["id"]

    def add_version(self, subject: str, body: dict[str, Any]) -> str:
        """Registers a schema, or imports it if it has a legacy name. fastavro does not check names."""
        path = f"/subjects/{subject}/versions"
        try:
            return self.call(path, json.dumps(body))
        except Failure as failure:
            if "is not a valid name" not in str(failure):
                raise
        self.call(f"/mode/{subject}", json.dumps({"mode": "IMPORT"}), "PUT")
        return self.call(path, json.dumps(body | {"id": self.subjects}))

    def write(self, options: str, lines: list[str]) -> int:
        """Writes records, and returns the offset of the first."""
        self.call(f"/topics/avro/records?input=json{options}", "\n".join(lines))
        self.end_offset += len(lines)
        return self.end_offset - len(lines)

    def write_bytes(self, values: list[bytes]) -> int:
        """Writes values as a serializer would."""
        return self.write("", [json.dumps({"value": {"base64": b64encode(one).decode()}}) for one in values])

    def read(self, offset: int, options: str = "") -> list[str]:
        """The lines for the records of one write."""
        return self.call(f"/topics/avro/records?from={offset}{options}").split("\n")[:RECORDS]

    def read_bytes(self, offset: int) -> list[bytes | None]:
        """The values of one write."""
        values = [json.loads(line)["value"] for line in self.read(offset)]
        return [b64decode(one["base64"]) if isinstance(one, dict) else one and one.encode() for one in values]


def parse(text: str, files: dict[str, str], named: dict[str, Any], used: dict[str, str]) -> Any:
    """Parses a schema. Adds its types to `named`, and the texts of the other files that it needs to `used`."""
    while True:
        attempt = dict(named)
        try:
            schema = fastavro.parse_schema(json.loads(text), attempt)
        except UnknownType as unknown:
            others = dict(files)
            parse(others.pop(unknown.name), others, named, used)
            used[unknown.name] = files[unknown.name]
        else:
            named.update(attempt)
            return schema


def by_type_name(texts: list[str]) -> dict[str, str]:
    """The texts that define a named type, by its full name."""
    files = {}
    for text in texts:
        try:
            files[fullname(json.loads(text))] = text
        except (ValueError, TypeError, SchemaParseException):
            continue
    return files


def payload(schema: Any, value: Value) -> bytes:
    """What Confluent's serializers write behind the id."""
    if not isinstance(schema, list) and branch_name(schema) == "bytes":
        return value.datum
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value.datum)
    return out.getvalue()


def compare(server: Server, subject: str, values: list[Value], written: list[bytes]) -> None:
    """Decodes the records in both forms, and encodes each form again."""
    offset = server.write_bytes(written)
    for form, options in (("plain", "&decode"), ("iso", "&decode&iso_times")):
        lines = server.read(offset, options)
        for line, value in zip(lines, values, strict=True):
            if not agrees(json.loads(line, parse_float=decimal.Decimal)["value"], getattr(value, form)):
                raise Failure(f"{line} should have {getattr(value, form)}")
        copies = server.read_bytes(server.write(f"&encode&avro_base64&subject={subject}", lines))
        for line, copy, original in zip(lines, copies, written, strict=True):
            if copy != original:
                raise Failure(f"{line} is encoded as {copy!r}, and was {original!r}")


def main(server: Server, folder: Path) -> None:
    """Tries each file. Its name is the seed of its records."""
    paths = sorted(folder.rglob("*.avsc"))
    texts = {str(path.relative_to(folder)): path.read_text("utf-8-sig", "replace") for path in paths}
    files = by_type_name(list(texts.values()))
    results: dict[str, str | None] = {}
    for name, text in texts.items():
        named: dict[str, Any] = {}
        used: dict[str, str] = {}
        try:
            schema = parse(text, files, named, used)
            source = Values(Path(name).name, named)
            values = [source.value(schema) for _ in range(RECORDS)]
            payloads = [payload(schema, value) for value in values]
        except (LookupError, RecursionError, TypeError, ValueError, AttributeError, SchemaParseException) as error:
            # The corpora have wrong schemas for their own tests, and fastavro fails on them in many ways.
            print(f"skipped {name}: {error!r:.100}", file=sys.stderr)
            continue
        try:
            subject, schema_id = server.register(text, used)
            compare(server, subject, values, [b"\0" + schema_id.to_bytes(4, "big") + one for one in payloads])
            results[name] = None
        except Failure as failure:
            results[name] = str(failure)
    json.dump(results, sys.stdout)


if __name__ == "__main__":
    main(Server(sys.argv[1]), Path(sys.argv[2]))
