"""Prints the JSON Schemas that pydantic writes for common types, each with a valid and an invalid value."""

import datetime
import decimal
import enum
import ipaddress
import json
import pathlib
import uuid
from typing import Annotated, Any, Literal, NamedTuple

import pydantic
from pydantic import BaseModel, Field


class Cat(BaseModel, extra="forbid"):
    kind: Literal["cat"]
    lives: int = 9


class Dog(BaseModel):
    kind: Literal["dog", "wolf"]
    pack: list[Dog] = []


class Point(NamedTuple):
    x: float
    y: float


TYPES: dict[str, tuple[Any, object, object]] = {
    "int": (int, 2**70, 1.5),
    "limited int": (Annotated[int, Field(gt=0, lt=2**63)], 2**63 - 1, 2**63),
    "float": (Annotated[float, Field(multiple_of=0.05)], 19.95, 19.99),
    "bool": (bool, True, "maybe"),
    "str": (Annotated[str, Field(max_length=3, pattern=r"^\p{L}+$")], "Zoë", "a1"),
    "bytes": (bytes, "a", 1),
    "Decimal": (decimal.Decimal, "-12.50", "."),
    "limited Decimal": (Annotated[decimal.Decimal, Field(max_digits=5, decimal_places=2)], "123.45", "+"),
    "datetime": (datetime.datetime, "2026-01-31T12:00:00Z", "noon"),
    "date": (datetime.date, "2026-01-31", "2026-02-31"),
    "time": (datetime.time, "12:00:00Z", "25:00:00Z"),
    "timedelta": (datetime.timedelta, "P1DT2H", "long"),
    "UUID": (uuid.UUID, "123e4567-e89b-42d3-a456-426614174000", "1"),
    "HttpUrl": (pydantic.HttpUrl, "https://example.com/", ""),
    "IPv4Address": (ipaddress.IPv4Address, "192.0.2.1", "192.0.2"),
    "Path": (pathlib.Path, "/a", 1),
    "ByteSize": (pydantic.ByteSize, "1 MiB", "large"),
    "Enum": (enum.Enum("Colour", {"RED": "red", "BLUE": "blue"}), "red", "green"),
    "Optional": (int | None, None, "a"),
    "list": (list[int], [1], ["a"]),
    "set": (set[int], [1, 2], [1, 1]),
    "tuple": (tuple[float, str], [1.5, "a"], ["north", None]),
    "NamedTuple": (Point, [1, 2], [1, "a"]),
    "dict": (dict[Literal["a", "b"], int], {"a": 1}, {"c": 1}),
    "closed model": (Cat, {"kind": "cat"}, {"kind": "cat", "age": 1}),
    "recursive model": (Dog, {"kind": "dog", "pack": [{"kind": "wolf"}]}, {"kind": "dog", "pack": [{}]}),
    "tagged union": (Annotated[Cat | Dog, Field(discriminator="kind")], {"kind": "wolf"}, {"kind": "cow"}),
}

for name, (kind, valid, invalid) in TYPES.items():
    model = pydantic.create_model("Model", field=kind)
    model.model_validate_json(json.dumps({"field": valid}))
    print(json.dumps([f"pydantic {name}", model.model_json_schema(), {"field": valid}, {"field": invalid}]))
