"""Kafka's protocol, driven by the message definitions in the jar of Kafka's client.

A message is a dict with the fields' names in snake case. A field that is left out has its default.
"""

import io
import json
import re
import socket
import struct
import zipfile
from functools import cache
from pathlib import Path
from typing import Any
from uuid import UUID

from ..programs import tool

Message = dict[str, Any]
# The formats of the types that have a fixed size.
FIXED = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d"}
NO_ID = UUID(int=0)


@cache
def definitions() -> dict[str, Message]:
    """Returns the definition of each message by its name, such as FetchRequest."""
    with zipfile.ZipFile(next(Path(tool("kafka-jars")).glob("kafka-clients-*[0-9].jar"))) as jar:
        texts = (jar.read(name).decode() for name in jar.namelist() if re.fullmatch(r"common/message/\w+.json", name))
        parsed = (json.loads(re.sub(r"^\s*//.*", "", text, flags=re.MULTILINE)) for text in texts)
        return {one["name"]: one for one in parsed}


def has_version(versions: str, version: int) -> bool:
    """Whether a version is in a range such as "3+", "0-4" or "none"."""
    bounds = [int(bound) for bound in re.findall(r"\d+", versions)]
    return bool(bounds) and bounds[0] <= version and (versions.endswith("+") or version <= bounds[-1])


def name_of(field: Message) -> str:
    """Returns a field's name in snake case."""
    return re.sub(r"(?<=[a-z0-9])(?=[A-Z])", "_", field["name"]).lower()


def varint(number: int) -> bytes:
    """Encodes an unsigned number of variable length."""
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def read_varint(data: io.BytesIO) -> int:
    """Decodes an unsigned number of variable length."""
    byte = data.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_varint(data) << 7


def unpack(form: str, data: io.BytesIO) -> Any:
    """Reads one value in a format of the module struct."""
    return struct.unpack(f">{form}", data.read(struct.calcsize(form)))[0]


class Codec:
    """Encodes and decodes one message in one version. Tagged fields are not sent."""

    def __init__(self, name: str, version: int) -> None:
        self.definition, self.version = definitions()[name], version
        self.is_flexible = has_version(self.definition["flexibleVersions"], version)
        self._shared = {one["name"]: one for one in self.definition.get("commonStructs", [])}

    def _all_fields(self, parent: Message) -> list[Message]:
        return list(parent.get("fields", self._shared.get(parent["type"].removeprefix("[]"), {}).get("fields", [])))

    def _fields(self, parent: Message) -> list[Message]:
        fields = self._all_fields(parent)
        return [one for one in fields if has_version(one["versions"], self.version) and "tag" not in one]

    def _is_nullable(self, field: Message) -> bool:
        return has_version(field.get("nullableVersions", "none"), self.version)

    def _default(self, field: Message) -> Any:
        kind, default = field["type"], str(field.get("default", ""))
        if default == "null":
            return None
        if kind in FIXED:
            return default.lower() == "true" if kind == "bool" else int(default or "0", 0)
        return {"string": default, "uuid": NO_ID, "bytes": b"", "records": None}.get(kind, [])

    def _length(self, length: int, form: str) -> bytes:
        return varint(length + 1) if self.is_flexible else struct.pack(f">{form}", length)

    def encode(self, message: Message, parent: Message | None = None) -> bytes:
        """Encodes the message, or the part of it that the field `parent` defines."""
        parent = parent or self.definition
        if unknown := message.keys() - map(name_of, self._all_fields(parent)):
            raise KeyError(f"{parent['name']} has no fields {unknown}")
        values = ((one, message.get(name_of(one), self._default(one))) for one in self._fields(parent))
        return b"".join(self._encode_value(one, one["type"], value) for one, value in values) + bytes(self.is_flexible)

    def _encode_value(self, field: Message, kind: str, value: Any) -> bytes:
        if kind in FIXED:
            return struct.pack(f">{FIXED[kind]}", value)
        if kind == "uuid":
            return bytes(value.bytes)
        if kind in ("string", "bytes", "records"):
            data: bytes = value.encode() if isinstance(value, str) else value or b""
            return self._length(-1 if value is None else len(data), "h" if kind == "string" else "i") + data
        if kind.startswith("[]"):
            items = b"".join(self._encode_value(field | {"nullableVersions": ""}, kind[2:], one) for one in value or [])
            return self._length(-1 if value is None else len(value), "i") + items
        return b"\xff" if value is None else b"\x01" * self._is_nullable(field) + self.encode(value, field)

    def decode(self, data: io.BytesIO, parent: Message | None = None) -> Message:
        """Decodes the message, or the part of it that the field `parent` defines."""
        fields = self._fields(parent or self.definition)
        message = {name_of(one): self._decode_value(one, one["type"], data) for one in fields}
        tagged = {one["tag"]: one for one in self._all_fields(parent or self.definition) if "tag" in one}
        for _ in range(read_varint(data) if self.is_flexible else 0):
            field, value = tagged[read_varint(data)], io.BytesIO(data.read(read_varint(data)))
            message[name_of(field)] = self._decode_value(field, field["type"], value)
        return message

    def _decode_value(self, field: Message, kind: str, data: io.BytesIO) -> Any:
        if kind in FIXED:
            return unpack(FIXED[kind], data)
        if kind == "uuid":
            return UUID(bytes=data.read(16))
        if kind not in ("string", "bytes", "records") and not kind.startswith("[]"):
            return None if self._is_nullable(field) and unpack("b", data) < 0 else self.decode(data, field)
        length = read_varint(data) - 1 if self.is_flexible else unpack("h" if kind == "string" else "i", data)
        if length < 0:
            return None
        if kind.startswith("[]"):
            return [self._decode_value(field | {"nullableVersions": ""}, kind[2:], data) for _ in range(length)]
        return data.read(length).decode() if kind == "string" else data.read(length)


class Connection:
    """A connection to a broker, with one request at a time."""

    def __init__(self, address: str) -> None:
        host, port = address.split(":")
        self._socket = socket.create_connection((host, int(port)), timeout=15)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._answers = self._socket.makefile("rb")
        self._sent = ("", 0)

    def close(self) -> None:
        """Closes the connection."""
        self._answers.close()
        self._socket.close()

    def send(self, api: str, version: int, request: Message) -> None:
        """Sends a request."""
        codec, self._sent = Codec(f"{api}Request", version), (api, version)
        header = struct.pack(">hhih", codec.definition["apiKey"], version, 1, 6) + b"client" + bytes(codec.is_flexible)
        frame = header + codec.encode(request)
        self._socket.sendall(struct.pack(">i", len(frame)) + frame)

    def receive(self) -> Message | None:
        """Returns the answer to the last request, or None if the broker gives none."""
        api, version = self._sent
        try:
            length = self._answers.read(4)
        except (ConnectionError, TimeoutError):
            return None
        if not length:
            return None
        codec, data = Codec(f"{api}Response", version), io.BytesIO(self._answers.read(int.from_bytes(length)))
        data.read(4 + (codec.is_flexible and api != "ApiVersions"))
        return codec.decode(data)
