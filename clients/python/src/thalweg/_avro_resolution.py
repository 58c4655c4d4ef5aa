"""Reads Avro with a reader's schema.

fastavro resolves the two schemas, but ignores the reader's logical types, also in defaults. So the writer's types get
a logical type of this library, whose function fastavro calls with each value and both of its types.
"""

import ast
import re
import struct
from collections.abc import Callable
from contextlib import suppress
from copy import deepcopy
from dataclasses import dataclass, replace
from typing import Any

from ._avro import NAMED_RECORD, AvroCodec, read_named_record

_HOOK = "thalweg-resolution"
_NAMED_KINDS = ("fixed", "enum", "record", "error")
_HOOKED_KINDS = ("int", "long", "bytes", "string", *_NAMED_KINDS)
_TIMES = ("date", "time-", "timestamp-", "local-timestamp-")
# Debezium and Kafka Connect can write a `connect.name` in place of a logical type.
_CONNECT_TIMES = {
    "io.debezium.time.Date": "date",
    "io.debezium.time.Time": "time-millis",
    "io.debezium.time.MicroTime": "time-micros",
    "io.debezium.time.NanoTime": "time-nanos",
    "io.debezium.time.Timestamp": "local-timestamp-millis",
    "io.debezium.time.MicroTimestamp": "local-timestamp-micros",
    "io.debezium.time.NanoTimestamp": "local-timestamp-nanos",
    "org.apache.kafka.connect.data.Date": "date",
    "org.apache.kafka.connect.data.Time": "time-millis",
    "org.apache.kafka.connect.data.Timestamp": "timestamp-millis",
}
# This error of fastavro prints the writer's type with its hooks, and then the reader's type.
_MISMATCH = re.compile(r"schema mismatch: (\w+|.*?[]}]) (?:is not|not found in) (.*)", re.IGNORECASE)


@dataclass(frozen=True)
class _Hook:
    """The function for the values of a writer's type, and that type without the hook."""

    convert: Callable[[Any, Any, Any], object]
    original: Any
    has_namesake: bool = False
    """Whether it is a branch of a union in which another branch has the same short name."""

    def __repr__(self) -> str:
        # So a type in fastavro's error can be parsed again.
        return "None"


class Resolution:
    """Reads the payloads of a writer's schema as values of a reader's schema. It changes both codecs."""

    def __init__(self, fastavro: Any, writer: AvroCodec, reader: AvroCodec) -> None:
        self._logical_readers = fastavro.read.LOGICAL_READERS
        self._logical_readers.update({f"{kind}-{_HOOK}": _call_hook for kind in _HOOKED_KINDS})
        self._resolution_error = fastavro.read.SchemaResolutionError
        self._writer, self._reader = writer, reader
        self._defaults: dict[tuple[str, str], object] = {}
        for named in writer.named.values():
            self._hooked(named)
        for named in reader.named.values():
            for field in named.get("fields", ()):
                self._prefer_exact_names(field["type"])

    def decode(self, payload: bytes) -> Any:
        """Returns the value of a payload."""
        try:
            return self._writer.decode(payload, self._reader)
        except self._resolution_error as cause:
            raise ValueError(_explained(str(cause))) from None

    def _hooked(self, schema: Any) -> Any:
        """Adds the hook to a type and its parts."""
        if isinstance(schema, list):
            return self._marking_namesakes([self._hooked(branch) for branch in schema])
        if isinstance(schema, str):
            return self._hooked({"type": schema}) if schema in _HOOKED_KINDS else schema
        if _HOOK in schema:
            return schema
        if schema["type"] in _HOOKED_KINDS:
            hook = self._record if "fields" in schema else self._scalar
            schema.update({_HOOK: _Hook(hook, dict(schema)), "logicalType": _HOOK})
        for field in schema.get("fields", ()):
            field["type"] = self._hooked(field["type"])
        for part in {"items", "values"} & schema.keys():
            schema[part] = self._hooked(schema[part])
        return schema

    def _marking_namesakes(self, union: list[Any]) -> list[Any]:
        """Marks copies of the branches, because their types can also be used outside this union."""
        named = _named_branches(union, self._writer)
        short_names = [branch["name"].rpartition(".")[2] for branch in named.values()]
        for (index, branch), short_name in zip(named.items(), short_names, strict=True):
            if short_names.count(short_name) > 1:
                hook = self._hooked(branch)[_HOOK]
                union[index] = {**branch, _HOOK: replace(hook, has_namesake=True)}
        return union

    def _prefer_exact_names(self, schema: Any) -> None:
        """Drops the aliases that name another branch of a reader's union. fastavro would take the first of the two."""
        if isinstance(schema, dict):
            self._prefer_exact_names(schema.get("items") or schema.get("values"))
        elif isinstance(schema, list):
            for branch in schema:
                self._prefer_exact_names(branch)
            named = _named_branches(schema, self._reader)
            names = {branch["name"] for branch in named.values()}
            for index, branch in named.items():
                if names & _full_aliases(branch):
                    schema[index] = {**branch, "aliases": list(_full_aliases(branch) - names)}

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
        return read_named_record(record, reader) if reader.get("logicalType") == NAMED_RECORD else record

    def _default(self, record: str, field: Any, plain: object) -> object:
        key = record, field["name"]
        if key not in self._defaults:
            self._defaults[key] = self._reader.as_stored(plain, field["type"])
        return deepcopy(self._defaults[key])


def _call_hook(value: object, writer: Any, reader: Any) -> object:
    hook: _Hook = writer[_HOOK]
    if hook.has_namesake and writer["name"] not in {reader["name"], *_full_aliases(reader)}:
        raise ValueError(
            f"the writer's union has several types with the short name of {writer['name']}; "
            "give the reader a branch with that full name, or with it as an alias"
        )
    return hook.convert(value, hook.original, reader if isinstance(reader, dict) else {"type": reader})


def _named_branches(union: list[Any], codec: AvroCodec) -> dict[int, Any]:
    """Returns the definitions of a union's records, enums and fixed types, by their index."""
    branches = (codec.named.get(branch, {}) if isinstance(branch, str) else branch for branch in union)
    return {index: branch for index, branch in enumerate(branches) if branch.get("type") in _NAMED_KINDS}


def _full_aliases(named: Any) -> set[str]:
    namespace, dot, _ = named["name"].rpartition(".")
    return {alias if "." in alias else namespace + dot + alias for alias in named.get("aliases", ())}


def _explained(error: str) -> str:
    """Rewrites an error of fastavro that prints whole types, so that it only names them."""
    if not error.lower().startswith("schema mismatch"):
        return error
    if found := _MISMATCH.fullmatch(error):
        with suppress(ValueError, SyntaxError):
            writer, reader = (ast.literal_eval(text) if text[0] in "[{" else text for text in found.groups())
            return f"the writer's {_describe(writer)} cannot be read as {_describe(reader)}"
    return "the reader's schema cannot read one of the writer's types"


def _describe(schema: Any) -> str:
    if isinstance(schema, list):
        return f"union [{', '.join(map(_describe, schema))}]"
    if isinstance(schema, str):
        return schema
    if "items" in schema or "values" in schema:
        return f"{schema['type']} of {_describe(schema.get('items') or schema['values'])}"
    return f"{schema['type']} {schema['name']}" if "name" in schema else _describe(schema["type"])


def _check_meaning(writer: Any, reader: Any) -> None:
    """Refuses a reader's type that would take the same bytes for another number or time."""
    written, read = _meaning(writer), _meaning(reader)
    if written != read and (read or "decimal" in written):
        change = f"{written or writer['type']} cannot be read as {read or reader['type']}"
        raise ValueError(f"{change}; read it with the writer's type, and convert it yourself")
    if "decimal" in read and reader["precision"] < writer["precision"]:
        raise ValueError(f"a decimal with precision {writer['precision']} cannot be read with a lower one")


def _meaning(schema: Any) -> str:
    logical = str(schema.get("logicalType", ""))
    if logical == "decimal" and schema["type"] in ("bytes", "fixed"):
        return f"a decimal with scale {schema.get('scale', 0)}"
    return logical if logical.startswith(_TIMES) else _CONNECT_TIMES.get(str(schema.get("connect.name")), "")
