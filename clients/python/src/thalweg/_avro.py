"""Adapts fastavro, so that it takes imported schemas, and changes no value silently."""

import io
import json
import struct
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any


class AvroCodec:
    """Writes and reads the values of one schema."""

    def __init__(self, fastavro: Any, text: str, references: Iterable[str]) -> None:
        self._fastavro = fastavro
        self._named: dict[str, Any] = {}
        for used in references:
            self._parse(used)
        # Only a record keeps the named types of its references. It adds no bytes.
        self._outer = self._parse(
            '{"type": "record", "name": "_", "fields": [{"name": "value", "type": ' + text + "}]}"
        )
        for named in self._named.values():
            for field in named.get("fields", ()):
                first = field["type"][0] if isinstance(field["type"], list) and field["type"] else field["type"]
                if isinstance(field.get("default"), str) and self._resolve(first)["type"] in ("bytes", "fixed"):
                    with suppress(UnicodeEncodeError):
                        field["default"] = field["default"].encode("latin-1")

    def encode(self, value: object) -> bytes:
        """Returns the payload of a value."""
        # The writer alone accepts some wrong values, such as a text for a boolean.
        self._fastavro.validate({"value": value}, self._outer)
        exact = self._exact({"value": value}, self._outer)
        self._fastavro.schemaless_writer(payload := io.BytesIO(), self._outer, exact, strict_allow_default=True)
        return payload.getvalue()

    def decode(self, payload: bytes) -> Any:
        """Returns the value of a payload."""
        return self._fastavro.schemaless_reader(io.BytesIO(payload), self._outer)["value"]

    def _parse(self, text: str) -> Any:
        """Parses a schema without the checks of symbols and defaults, which an imported one can fail."""
        hidden: list[tuple[list[str], list[str]]] = []

        def hide_symbols(part: dict[str, Any]) -> dict[str, Any]:
            if part.get("type") != "enum" or "symbols" not in part:
                return part
            stand_in = ["A"]
            hidden.append((stand_in, part["symbols"]))
            return {**part, "symbols": stand_in, "default": "A"}

        schema = json.loads(text, object_hook=hide_symbols)
        parsed = self._fastavro.parse_schema(schema, self._named, _ignore_default_error=True)
        for stand_in, symbols in hidden:
            stand_in[:] = symbols
        return parsed

    def _resolve(self, schema: Any) -> Any:
        if isinstance(schema, list):
            return {"type": "union", "branches": schema}
        return self._named.get(schema, {"type": schema}) if isinstance(schema, str) else schema

    def _exact(self, value: Any, schema: Any) -> Any:
        """Names the branch of each union in a valid value. Refuses numbers that their type cannot hold."""
        schema = self._resolve(schema)
        kind = schema["type"]
        if kind == "union" and value is not None:
            return self._in_union(value, [self._resolve(one) for one in schema["branches"] if one != "null"])
        if kind == "record" and isinstance(value, Mapping):
            given = (field for field in schema["fields"] if field["name"] in value)
            return {**value, **{field["name"]: self._exact(value[field["name"]], field["type"]) for field in given}}
        if kind == "array" and isinstance(value, list | tuple):
            return [self._exact(item, schema["items"]) for item in value]
        if kind == "map" and isinstance(value, Mapping):
            return {key: self._exact(item, schema["values"]) for key, item in value.items()}
        if not _holds(kind, value):
            raise ValueError(f"a {kind} cannot hold {value}")
        return value

    def _in_union(self, value: Any, branches: list[Any]) -> Any:
        if isinstance(value, tuple):
            name, inner = value
            return name, self._exact(inner, next((one for one in branches if _name(one) == name), "null"))
        if len(branches) > 1:
            branches = [one for one in branches if self._fits(value, one)]
        # Each test leaves out branches that would change the value, as long as another one remains.
        for keeps in (_keeps_value, _knows_all_fields, _needs_no_default):
            branches = [one for one in branches if keeps(one, value)] or branches
        records = [one["name"] for one in branches if one["type"] == "record"]
        if len(records) > 1:
            raise ValueError(f"a value fits {' and '.join(records)}; name one, as in ({records[0]!r}, value)")
        chosen = branches[self._usual_choice(value, branches) if len(branches) > 1 else 0]
        return _name(chosen), self._exact(value, chosen)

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


def _name(branch: Any) -> Any:
    return branch["name"] if branch["type"] in ("record", "error", "enum", "fixed") else branch["type"]


def _holds(kind: str, value: object) -> bool:
    """Returns False for a number that would become infinite, and for a whole one that even a double would change."""
    if kind not in ("float", "double") or not isinstance(value, int | float):
        return True
    try:
        struct.pack("<f" if kind == "float" else "<d", float(value))
    except OverflowError:
        return False
    return isinstance(value, float) or float(value) == value


def _keeps_value(branch: Any, value: object) -> bool:
    """Returns False also for a text that fastavro would take as a date."""
    return branch["type"] != "int" if isinstance(value, str) else _holds(branch["type"], value)


def _knows_all_fields(branch: Any, value: Any) -> bool:
    return branch["type"] != "record" or set(value) <= {"-type", *(field["name"] for field in branch["fields"])}


def _needs_no_default(branch: Any, value: Any) -> bool:
    return branch["type"] != "record" or all(field["name"] in value for field in branch["fields"])
