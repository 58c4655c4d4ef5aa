"""Reads Avro with a reader's schema.

fastavro resolves the two schemas, but ignores the reader's logical types, also in defaults. So the writer's types get
a logical type of this library, whose function fastavro calls with each value and both of its types.
"""

import struct
from collections.abc import Callable
from copy import deepcopy
from typing import Any

from ._avro import AvroCodec

_HOOK = "thalweg-resolution"
_HOOKED_KINDS = ("int", "long", "bytes", "string", "fixed", "record", "error")
_TIMES = ("date", "time-", "timestamp-", "local-timestamp-")


class Resolution:
    """Reads the payloads of a writer's schema as values of a reader's schema. It changes the writer's codec."""

    def __init__(self, fastavro: Any, writer: AvroCodec, reader: AvroCodec) -> None:
        self._logical_readers = fastavro.read.LOGICAL_READERS
        self._logical_readers.update({f"{kind}-{_HOOK}": _call_hook for kind in _HOOKED_KINDS})
        self._writer, self._reader = writer, reader
        self._defaults: dict[tuple[str, str], object] = {}
        for named in writer.named.values():
            self._hooked(named)

    def decode(self, payload: bytes) -> Any:
        """Returns the value of a payload."""
        return self._writer.decode(payload, self._reader)

    def _hooked(self, schema: Any) -> Any:
        """Adds the hook to a type and its parts."""
        if isinstance(schema, list):
            return [self._hooked(branch) for branch in schema]
        if isinstance(schema, str):
            return self._hooked({"type": schema}) if schema in _HOOKED_KINDS else schema
        if _HOOK in schema:
            return schema
        if schema["type"] in _HOOKED_KINDS:
            hook = self._record if "fields" in schema else self._scalar
            schema.update({_HOOK: (hook, dict(schema)), "logicalType": _HOOK})
        for field in schema.get("fields", ()):
            field["type"] = self._hooked(field["type"])
        for part in {"items", "values"} & schema.keys():
            schema[part] = self._hooked(schema[part])
        return schema

    def _scalar(self, value: Any, writer: Any, reader: Any) -> object:
        _check_meaning(writer, reader)
        kind = reader["type"]
        if kind in ("float", "double"):
            form = "<f" if kind == "float" else "<d"
            if struct.unpack(form, struct.pack(form, value))[0] != value:
                raise ValueError(f"a {kind} cannot hold {value}")
            return float(value)
        if kind != writer["type"] and kind in ("bytes", "string"):
            value = value.encode() if kind == "bytes" else value.decode()
        convert = self._logical_readers.get(f"{kind}-{reader.get('logicalType')}")
        return convert(value, reader, None) if convert else value

    def _record(self, record: dict[str, object], writer: Any, reader: Any) -> object:
        written = {field["name"]: field.get("aliases", []) for field in writer["fields"]}
        for field in reader["fields"]:
            name, aliases = field["name"], field.get("aliases", [])
            if written.get(name) == aliases:
                continue
            sources = written.keys() & {name, *aliases}
            if not sources:
                record[name] = self._default(reader["name"], field, record[name])
            elif len(sources) > 1 or any(other["name"] in sources - {name} for other in reader["fields"]):
                raise ValueError(f"the aliases of the field {name} are ambiguous")
        return record

    def _default(self, record: str, field: Any, plain: object) -> object:
        key = record, field["name"]
        if key not in self._defaults:
            self._defaults[key] = self._reader.as_stored(plain, field["type"])
        return deepcopy(self._defaults[key])


def _call_hook(value: object, writer: Any, reader: Any) -> object:
    hook: Callable[[object, Any, Any], object]
    hook, original = writer[_HOOK]
    return hook(value, original, reader if isinstance(reader, dict) else {"type": reader})


def _check_meaning(writer: Any, reader: Any) -> None:
    """Refuses a reader's type that would take the same bytes for another number or time."""
    written, read = _meaning(writer), _meaning(reader)
    if written != read and ((written and read) or "decimal" in written + read):
        raise ValueError(f"{written or writer['type']} cannot be read as {read or reader['type']}")
    if "decimal" in read and reader["precision"] < writer["precision"]:
        raise ValueError(f"a decimal with precision {writer['precision']} cannot be read with a lower one")


def _meaning(schema: Any) -> str:
    logical = str(schema.get("logicalType", ""))
    if logical == "decimal" and schema["type"] in ("bytes", "fixed"):
        return f"a decimal with scale {schema.get('scale', 0)}"
    return logical if logical.startswith(_TIMES) else ""
