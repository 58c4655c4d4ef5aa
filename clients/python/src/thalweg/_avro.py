"""Adapts fastavro, so that it takes imported schemas, and changes no value silently."""

import io
import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from decimal import Decimal
from numbers import Real
from typing import Any, Self

from ._avro_scalars import DURATION, exact_scalar, read_duration

_ENUM_DEFAULT = "thalweg-default"
_NUMBERS = ("int", "long", "float", "double")
_RECORDS = ("record", "error")
NAMED_RECORD = "thalweg-named"
"""The logical type of the records that are read as an `AvroRecord`."""


class AvroRecord(dict[str, Any]):
    """A decoded Avro record whose type shares a union with other records. `Client.encode` keeps its branch."""

    type_name: str = ""
    """The full name of the record's type, such as `shop.Deleted`."""


def read_named_record(fields: dict[str, Any], schema: Any, *_reader: object) -> AvroRecord:
    """Returns the value of a `NAMED_RECORD`."""
    record = AvroRecord(fields)
    record.type_name = schema["name"]
    return record


class AvroCodec:
    """Writes and reads the values of one schema."""

    def __init__(self, fastavro: Any, text: str, references: Iterable[str], has_keys: bool) -> None:
        """With `has_keys`, equal values get equal bytes, which are those that the broker writes."""
        self._fastavro = fastavro
        self._has_keys = has_keys
        fastavro.read.LOGICAL_READERS[f"fixed-{DURATION}"] = read_duration
        fastavro.read.LOGICAL_READERS.update({f"{kind}-{NAMED_RECORD}": read_named_record for kind in _RECORDS})
        self.named: dict[str, Any] = {}
        for used in references:
            self._parse(used)
        # Only a record keeps the named types of its references. It adds no bytes.
        self._outer = self._parse(
            '{"type": "record", "name": "_", "fields": [{"name": "value", "type": ' + text + "}]}"
        )
        # Confluent's serializers write no length if the whole schema is `bytes`.
        self._is_bare = self._resolve(self._outer["fields"][0]["type"])["type"] == "bytes"
        for named in self.named.values():
            for field in named.get("fields", ()):
                self._mark_named_records(field["type"])
                first = field["type"][0] if isinstance(field["type"], list) and field["type"] else field["type"]
                if isinstance(field.get("default"), str) and self._resolve(first)["type"] in ("bytes", "fixed"):
                    with suppress(UnicodeEncodeError):
                        field["default"] = field["default"].encode("latin-1")

    def encode(self, value: object) -> bytes:
        """Returns the payload of a value."""
        exact = self._exact(value, self._outer["fields"][0]["type"], "value")
        payload = self._write(exact, self._outer)
        return self._read(payload, self._outer_of("bytes")) if self._is_bare else payload

    def decode(self, payload: bytes, reader: Self | None = None) -> Any:
        """Returns the value of a payload."""
        if self._is_bare:
            payload = self._write(payload, self._outer_of("bytes"))
        return self._read(payload, self._outer, reader and reader._outer)

    def as_stored(self, value: object, schema: Any) -> object:
        """Writes a value with a type of this schema, and reads it again."""
        outer = self._outer_of(schema)
        return self._read(self._write(value, outer), outer)

    def _write(self, value: object, outer: Any) -> bytes:
        # The writer alone accepts some wrong values, such as a text for a boolean.
        self._fastavro.validate({"value": value}, outer)
        self._fastavro.schemaless_writer(payload := io.BytesIO(), outer, {"value": value}, strict_allow_default=True)
        return payload.getvalue()

    def _read(self, payload: bytes, outer: Any, reader: Any = None) -> Any:
        return self._fastavro.schemaless_reader(io.BytesIO(payload), outer, reader)["value"]

    def _parse(self, text: str) -> Any:
        """Parses a schema without the checks of symbols and defaults, which an imported one can fail."""
        hidden: list[tuple[list[str], list[str]]] = []

        def hide_symbols(part: dict[str, Any]) -> dict[str, Any]:
            if part.get("type") != "enum" or "symbols" not in part:
                return part
            stand_in = ["A"]
            hidden.append((stand_in, part["symbols"]))
            return {**part, "symbols": stand_in, "default": "A", _ENUM_DEFAULT: part.get("default")}

        schema = json.loads(text, object_hook=lambda part: hide_symbols(_with_own_duration(part)))
        parsed = self._fastavro.parse_schema(schema, self.named, _ignore_default_error=True)
        for stand_in, symbols in hidden:
            stand_in[:] = symbols
        for named in self.named.values():
            if _ENUM_DEFAULT in named:
                named["default"] = named[_ENUM_DEFAULT] if named[_ENUM_DEFAULT] in named["symbols"] else None
        return parsed

    def _mark_named_records(self, schema: Any) -> None:
        """Marks the records that share a union, where each is defined and where fastavro looks it up by name."""
        if isinstance(schema, dict):
            self._mark_named_records(schema.get("items") or schema.get("values"))
        elif isinstance(schema, list):
            for branch in schema:
                self._mark_named_records(branch)
            records = [one for one in map(self._resolve, schema) if one["type"] in _RECORDS]
            if len(records) > 1:
                for one in records:
                    one["logicalType"] = self.named[one["name"]]["logicalType"] = NAMED_RECORD

    def _resolve(self, schema: Any) -> Any:
        if isinstance(schema, list):
            return {"type": "union", "branches": schema}
        return self.named.get(schema, {"type": schema}) if isinstance(schema, str) else schema

    def _exact(self, value: Any, schema: Any, path: str) -> Any:
        """Names the branch of each union. Refuses values that their type would change."""
        schema = self._resolve(schema)
        kind = schema["type"]
        if kind == "union" and value is not None:
            return self._in_union(value, [self._resolve(one) for one in schema["branches"] if one != "null"], path)
        if kind in _RECORDS and isinstance(value, Mapping):
            types = {field["name"]: field["type"] for field in schema["fields"]}
            if unknown := value.keys() - types.keys() - {"-type"}:
                raise ValueError(f"{path}.{unknown.pop()}: record {schema['name']} has no such field")
            return {
                name: self._exact(item, types.get(name, "string"), f"{path}.{name}") for name, item in value.items()
            }
        if kind == "array" and isinstance(value, Sequence) and not isinstance(value, str):
            return [self._exact(item, schema["items"], f"{path}.{index}") for index, item in enumerate(value)]
        if kind == "map" and isinstance(value, Mapping):
            keys = sorted(value, key=str) if self._has_keys else value
            return {key: self._exact(value[key], schema["values"], f"{path}.{key}") for key in keys}
        try:
            exact = exact_scalar(value, schema)
            if self._has_keys and kind == "bytes" and schema.get("logicalType") == "decimal":
                return self._shortest_decimal(exact, schema)
            return exact
        except ValueError as cause:
            raise ValueError(f"{path}: {cause}") from None

    def _shortest_decimal(self, value: object, schema: Any) -> bytes:
        """fastavro writes one byte too many for numbers such as -128."""
        stored: bytes = self._fastavro.write.LOGICAL_WRITERS["bytes-decimal"](value, schema)
        has_spare_byte = len(stored) > 1 and stored[0] == 0xFF and stored[1] >= 0x80
        return stored[1:] if has_spare_byte else stored

    def _in_union(self, value: Any, branches: list[Any], path: str) -> Any:
        if isinstance(value, tuple):
            name, inner = value
            return name, self._exact(inner, next((one for one in branches if _name(one) == name), "null"), path)
        if isinstance(value, AvroRecord):
            branches = [one for one in branches if _name(one) == value.type_name] or branches
        if len(branches) == 1:
            return _name(branches[0]), self._exact(value, branches[0], path)
        if self._has_keys:
            _check_key_number(value, branches, path)
        exact, refusals = {}, [f"{path} fits no branch of its union"]
        if _is_number(value) and any(map(_is_plain_number, branches)):
            if times := [one for one in branches if one["type"] in _NUMBERS and not _is_plain_number(one)]:
                refusals.append(f"a number for a time needs its branch, as in ({_name(times[0])!r}, value)")
            branches = [one for one in branches if _is_plain_number(one)]
        for one in branches:
            if _lacks_required_field(one, value):
                continue
            try:
                exact[_name(one)] = self._exact(value, one, path)
            except ValueError as cause:
                refusals.append(str(cause))
        branches = [one for one in branches if _name(one) in exact and self._fits(exact[_name(one)], one)]
        if not branches:
            raise ValueError("; ".join(refusals))
        branches = [one for one in branches if _keeps_type(one, value)] or branches
        if len(branches) > 1 and not all(map(_is_plain_number, branches)):
            names = [_name(one) for one in branches]
            # After a ValueError, an outer union would take another branch.
            raise TypeError(f"{path} fits {' and '.join(names)}; name one, as in ({names[0]!r}, value)")
        chosen = _name(branches[self._usual_choice(exact[_name(branches[0])], branches) if len(branches) > 1 else 0])
        return chosen, exact[chosen]

    def _usual_choice(self, value: object, branches: list[Any]) -> int:
        """Returns the index of the branch that fastavro takes."""
        self._fastavro.schemaless_writer(payload := io.BytesIO(), self._outer_of(branches), {"value": value})
        return int(self._fastavro.schemaless_reader(io.BytesIO(payload.getvalue()), "long"))

    def _outer_of(self, schema: Any) -> Any:
        return {**self._outer, "fields": [{"name": "value", "type": schema}]}

    def _fits(self, value: object, schema: Any) -> bool:
        try:
            return bool(self._fastavro.validate({"value": value}, self._outer_of(schema), raise_errors=False))
        except ValueError:
            return False


def _with_own_duration(part: dict[str, Any]) -> dict[str, Any]:
    is_duration = part.get("type") == "fixed" and part.get("logicalType") == "duration"
    return {**part, "logicalType": DURATION} if is_duration else part


def _name(branch: Any) -> Any:
    return branch["name"] if branch["type"] in ("record", "error", "enum", "fixed") else branch["type"]


def _check_key_number(value: object, branches: list[Any], path: str) -> None:
    """Refuses a number for which writers could choose different branches."""
    numeric = [_name(one) for one in branches if one["type"] in _NUMBERS or one.get("logicalType") == "decimal"]
    if len(numeric) > 1 and isinstance(value, int | float | Decimal) and not isinstance(value, bool):
        # After a ValueError, an outer union would take another branch.
        raise TypeError(
            f"{path}: the union has several numeric branches, so equal keys could get different bytes; "
            f"name one, as in ({numeric[0]!r}, value)"
        )


def _is_number(value: object) -> bool:
    return isinstance(value, Real) and not isinstance(value, bool)


def _is_plain_number(branch: Any) -> bool:
    """Debezium and Kafka Connect can write a `connect.name` in place of a logical type."""
    return branch["type"] in _NUMBERS and "logicalType" not in branch and "connect.name" not in branch


def _keeps_type(branch: Any, value: object) -> bool:
    """Returns False if a text would become a date, a float an integer, or bytes an array."""
    if branch["type"] == "array":
        return not isinstance(value, bytes | bytearray)
    return branch["type"] not in ("int", "long") or not isinstance(value, str | float)


def _lacks_required_field(branch: Any, value: object) -> bool:
    if branch["type"] not in _RECORDS or not isinstance(value, Mapping):
        return False
    return any(field["name"] not in value and "default" not in field for field in branch["fields"])
