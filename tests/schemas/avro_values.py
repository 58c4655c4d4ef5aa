"""Makes random values of an Avro schema, each with the JSON that the manual promises for it."""

import datetime
import decimal
import math
import random
import struct
import uuid
from base64 import b64encode
from typing import Any, NamedTuple

from fastavro.read import LOGICAL_READERS

DAY = 86_400
# The days from 1970 to the years 1 and 10000.
FIRST_DAY, END_DAY = -719_162, 2_932_897
UNITS = {"millis": (10**3, "milliseconds"), "micros": (10**6, "microseconds")}
TEXTS = ["", "a", "null", "NaN", "base64", "string", "map", 'grün "\\\n', "\0\u2028", "😀", "2026-01-31"]
# Below this level, or after this many values, arrays and maps are empty, and unions are null if they can be.
DEEPEST, MOST_VALUES = 6, 300


class Value(NamedTuple):
    """One value in three forms."""

    datum: Any
    """For fastavro's writer."""
    plain: Any
    """Our default JSON."""
    iso: Any
    """Our JSON with ISO times."""


class Float(NamedTuple):
    """Stands for each number of JSON that is read as these bytes."""

    layout: str
    packed: bytes


class AnyTime:
    """Stands for the ISO text of a type that fastavro does not know."""


def agrees(ours: Any, expected: Any) -> bool:
    """Compares JSON whose fractions were read as decimals."""
    if isinstance(expected, AnyTime):
        return isinstance(ours, str | int)
    if isinstance(expected, Float):
        return isinstance(ours, decimal.Decimal) and struct.pack(expected.layout, float(ours)) == expected.packed
    if isinstance(expected, dict):
        has_keys = isinstance(ours, dict) and ours.keys() == expected.keys()
        return has_keys and all(agrees(ours[key], expected[key]) for key in expected)
    if isinstance(expected, list):
        return isinstance(ours, list) and len(ours) == len(expected) and all(map(agrees, ours, expected))
    return ours == expected and isinstance(ours, bool) == isinstance(expected, bool)


def same(value: Any) -> Value:
    """A value that has only one form."""
    return Value(value, value, value)


def joined(members: dict[str, Value]) -> Value:
    """A record or a map."""
    return Value(*({key: value[form] for key, value in members.items()} for form in range(3)))


def branch_name(schema: Any) -> str:
    """The name of a type in a union."""
    if isinstance(schema, str):
        return schema
    return schema["name"] if schema["type"] in ("record", "error", "enum", "fixed") else schema["type"]


class Values:
    """Makes values of a schema that fastavro has parsed."""

    def __init__(self, seed: str, named: dict[str, Any]) -> None:
        self.random = random.Random(seed)
        self.named = named
        self.made = 0

    def value(self, schema: Any, depth: int = 0) -> Value:
        """A value of any type."""
        self.made = self.made + 1 if depth else 0
        if self.made > MOST_VALUES:
            depth = DEEPEST
        if isinstance(schema, list):
            return self.union(schema, depth + 1)
        if isinstance(schema, str):
            schema = self.named.get(schema, {"type": schema})
        count = self.random.randrange(4) if depth < DEEPEST else 0
        match schema["type"]:
            case "record" | "error":
                return joined({field["name"]: self.value(field["type"], depth + 1) for field in schema["fields"]})
            case "map":
                keys = sorted(self.random.sample(TEXTS, count))
                return joined({key: self.value(schema["values"], depth + 1) for key in keys})
            case "array":
                items = [self.value(schema["items"], depth + 1) for _ in range(count)]
                return Value(*([item[form] for item in items] for form in range(3)))
            case "int" | "long":
                return self.whole_number(schema)
            case "float" | "double":
                return self.floating("<" + schema["type"][0])
            case "bytes" | "fixed":
                return self.binary(schema)
            case "string" if schema.get("logicalType") == "uuid":
                return same(str(uuid.UUID(bytes=self.random.randbytes(16))))
            case "enum":
                return same(self.random.choice(schema["symbols"]))
        return same(self.random.choice({"null": [None], "boolean": [False, True], "string": TEXTS}[schema["type"]]))

    def union(self, branches: list[Any], depth: int) -> Value:
        """The value of one branch."""
        others = [branch for branch in branches if branch_name(branch) != "null"]
        branch = "null" if depth > DEEPEST and others != branches else self.random.choice(branches)
        name = branch_name(branch)
        inner = self.value(branch, depth)
        shown = joined({name: inner}) if len(others) > 1 and name != "null" else inner
        return shown._replace(datum=(name, inner.datum))

    def between(self, first: int, end: int) -> int:
        """A number of a range that includes zero. Its ends are likely."""
        return self.random.choice([first, end - 1, 0, *(self.random.randrange(first, end) for _ in range(3))])

    def whole_number(self, schema: Any) -> Value:
        """An int or a long, which can be a time."""
        logical = str(schema.get("logicalType"))
        read = LOGICAL_READERS.get(f"{schema['type']}-{logical}")
        if read is None:
            end = 2**31 if schema["type"] == "int" else 2**63
            number = self.between(-end, end)
            is_time = logical.endswith("nanos") or "debezium" in schema.get("connect.name", "")
            return Value(number, number, AnyTime() if is_time else number)
        if logical == "date":
            number = self.between(FIRST_DAY, END_DAY)
            return Value(number, number, read(number, schema, None).isoformat())
        per_second, timespec = UNITS[logical.rpartition("-")[2]]
        first, end = (0, 1) if logical.startswith("time-") else (FIRST_DAY, END_DAY)
        number = self.between(first * DAY * per_second, end * DAY * per_second)
        time: datetime.time | datetime.datetime = read(number, schema, None)
        return Value(number, number, time.isoformat(timespec=timespec).replace("+00:00", "Z"))

    def floating(self, layout: str) -> Value:
        """A float or a double."""
        (any_bits,) = struct.unpack(layout, self.random.randbytes(struct.calcsize(layout)))
        special = self.random.choice([math.nan, math.inf, -math.inf, -0.0, 3.4028234663852886e38, 1e-45])
        number = self.random.choice([any_bits, self.random.uniform(0, 100), special])
        if math.isnan(number):
            return Value(math.nan, "NaN", "NaN")
        shown = str(decimal.Decimal(number)) if math.isinf(number) else Float(layout, struct.pack(layout, number))
        return Value(number, shown, shown)

    def binary(self, schema: Any) -> Value:
        """Bytes, which can be a decimal."""
        size = schema["size"] if schema["type"] == "fixed" else None
        if schema.get("logicalType") == "decimal" and schema.get("precision"):
            end = 10 ** schema["precision"]
            unscaled = self.between(1 - end, end)
            data = unscaled.to_bytes(size or max(unscaled, ~unscaled).bit_length() // 8 + 1, "big", signed=True)
            shown = LOGICAL_READERS["bytes-decimal"](data, schema, None)
        else:
            data = self.random.randbytes(self.random.randrange(6) if size is None else size)
            shown = b64encode(data).decode()
        return Value(data, shown, shown)
