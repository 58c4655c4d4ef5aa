"""Scenarios of Avro. The server encodes what the libraries read, and decodes what they write."""

import json
from decimal import Decimal
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

from .drivers import ROOT, Driver, Json, go_program
from .trial import Trial, expect

REFUSED = "refused with INVALID_RECORD"
# A reader's field that the writer lacks.
MISSING = "missing"


def logical(kind: str, name: str) -> Json:
    """Returns a date or a time."""
    return {"type": kind, "logicalType": name}


def debezium(name: str) -> Json:
    """Returns a time as Debezium writes it."""
    return {"type": "long", "connect.name": f"io.debezium.time.{name}"}


def decimal(precision: int = 6, scale: int = 2, **more: object) -> Json:
    """Returns a decimal."""
    return {**logical("bytes", "decimal"), "precision": precision, "scale": scale, **more}


def record(name: str, *fields: Json, **more: object) -> Json:
    """Returns a record."""
    return {"type": "record", "name": name, "fields": fields, **more}


def field(name: str, kind: object, **more: object) -> Json:
    """Returns a field of a record."""
    return {"name": name, "type": kind, **more}


def enum(name: str, symbols: str, **more: object) -> Json:
    """Returns an enum with one symbol for each letter."""
    return {"type": "enum", "name": name, "symbols": list(symbols), **more}


def array(items: object) -> Json:
    """Returns an array."""
    return {"type": "array", "items": items}


def entries(values: object) -> Json:
    """Returns a map."""
    return {"type": "map", "values": values}


MILLIS, MICROS = logical("long", "timestamp-millis"), logical("long", "timestamp-micros")
DATE = logical("int", "date")
FIXED_DECIMAL = decimal(type="fixed", name="Price", size=4)
NOON = "2026-01-31T12:00:00.123Z"
NOON_MILLIS = 1_769_860_800_123


class Change(NamedTuple):
    """A field in a writer's and in a reader's schema. The values are the server's JSON."""

    writer: object
    written: object
    reader: object
    read: object
    """With a `MISSING` writer, `written` is the reader's default."""


CHANGES = {
    "int_to_long": Change("int", -5, "long", -5),
    "int_to_double": Change("int", 2**31 - 1, "double", 2**31 - 1),
    "float_to_double": Change("float", 0.5, "double", Decimal("0.5")),
    "long_to_double": Change("long", -(2**52) - 1, "double", -(2**52) - 1),
    "long_that_a_double_rounds": Change("long", 2**53 + 1, "double", REFUSED),
    "int_that_a_float_rounds": Change("int", 2**24 + 1, "float", REFUSED),
    "long_to_int": Change("long", 2**40, "int", REFUSED),
    "string_to_bytes": Change("string", "ü", "bytes", "w7w="),
    "bytes_to_string": Change("bytes", "w7w=", "string", "ü"),
    "bytes_that_are_no_text": Change("bytes", "/w==", "string", REFUSED),
    "promoted_items": Change(entries(array("int")), {"x": [1, 2]}, entries(array("double")), {"x": [1, 2]}),
    "reordered_enum": Change(enum("E1", "AB"), "B", enum("E1", "BCA"), "B"),
    "enum_default": Change(enum("E2", "ABC"), "C", enum("E2", "AB", default="B"), "B"),
    "enum_without_default": Change(enum("E3", "ABC"), "C", enum("E3", "AB"), REFUSED),
    "enum_alias": Change(enum("E4", "AB"), "B", enum("New", "AB", aliases=["E4"]), "B"),
    "into_union": Change("int", 5, ["null", "long"], 5),
    "reordered_union": Change(["null", "string"], "x", ["string", "null"], "x"),
    "out_of_union": Change(["int", "long"], {"int": 5}, "long", 5),
    "merged_branches": Change(["null", "int", "long"], {"int": 5}, ["null", "long"], 5),
    "own_branch": Change("long", 2**24 + 1, ["float", "long"], {"long": 2**24 + 1}),
    "removed_branch": Change(["null", "string"], None, "string", REFUSED),
    "recursion": Change(
        record("Node", field("next", ["null", "Node"])),
        {"next": {"next": None}},
        record("Node", field("size", "int", default=7), field("next", ["null", "Node"])),
        {"size": 7, "next": {"size": 7, "next": None}},
    ),
    "aliases": Change(
        record("old.Scan", field("id", "string"), field("gone", "boolean"), field("kg", "int")),
        {"id": "P1", "gone": True, "kg": 2},
        record("new.Parcel", field("kg", "long"), field("code", "string", aliases=["id"]), aliases=["old.Scan"]),
        {"kg": 2, "code": "P1"},
    ),
    "other_namespace": Change(record("one.Same"), {}, record("other.Same"), {}),
    "namesakes_in_union": Change(
        [record("sale.P"), record("refund.P")], {"refund.P": {}}, [record("sale.P"), "string"], REFUSED
    ),
    "namesakes_out_of_union": Change(
        [enum("sale.E", "A"), enum("refund.E", "A")], {"refund.E": "A"}, enum("sale.E", "A"), REFUSED
    ),
    "namesakes_merged_by_alias": Change(
        [record("sale.Q"), record("refund.Q")], {"refund.Q": {}}, record("sale.Q", aliases=["refund.Q"]), {}
    ),
    "alias_before_short_name": Change(
        [record("sale.S"), record("refund.S", field("x", "int"))],
        {"refund.S": {"x": 1}},
        [record("sale.S"), record("Refund", field("x", "int"), aliases=["refund.S"])],
        {"Refund": {"x": 1}},
    ),
    "name_before_alias": Change(
        [record("A"), record("B", field("x", "int"))],
        {"B": {"x": 1}},
        [record("A", field("y", "int", default=0), aliases=["B"]), record("B", field("x", "int"))],
        {"B": {"x": 1}},
    ),
    "other_name": Change(record("Cat"), {}, record("Dog"), REFUSED),
    "field_without_default": Change(record("Bare"), {}, record("Bare", field("x", ["null", "int"])), REFUSED),
    "swapped_aliases": Change(
        record("Pair", field("x", "int"), field("y", "int")),
        {"x": 1, "y": 2},
        record("Pair", field("x", "int", aliases=["y"]), field("y", "int", aliases=["x"])),
        REFUSED,
    ),
    "more_precision": Change(decimal(), -12.34, ["null", decimal(9)], Decimal("-12.34")),
    "fixed_decimal": Change(FIXED_DECIMAL, -12.34, FIXED_DECIMAL, Decimal("-12.34")),
    "less_precision": Change(decimal(), 1234.56, decimal(4), REFUSED),
    "other_scale": Change(decimal(), 12.34, decimal(8, 4), REFUSED),
    "other_scale_in_union": Change(["null", decimal()], 12.34, ["null", decimal(8, 4)], REFUSED),
    "bytes_to_decimal": Change("bytes", "MQ==", decimal(), REFUSED),
    "decimal_to_bytes": Change(decimal(), 1, "bytes", REFUSED),
    "same_unit": Change(MILLIS, NOON_MILLIS, ["null", MILLIS], NOON),
    "long_to_timestamp": Change("long", 1_800_000_000, MILLIS, REFUSED),
    "int_to_date": Change("int", 20_000, ["null", DATE], REFUSED),
    "long_to_debezium": Change("long", 1_800_000_000, debezium("Timestamp"), REFUSED),
    "other_unit_of_debezium": Change(debezium("Timestamp"), NOON_MILLIS, debezium("MicroTimestamp"), REFUSED),
    "debezium_to_long": Change(debezium("Timestamp"), NOON_MILLIS, "long", NOON_MILLIS),
    "same_unit_of_debezium": Change(debezium("MicroTime"), 1, logical("long", "time-micros"), "00:00:00.000001"),
    "timestamp_to_long": Change(MILLIS, NOON_MILLIS, "long", NOON_MILLIS),
    "other_unit": Change(MILLIS, NOON_MILLIS, MICROS, REFUSED),
    "date_to_timestamp": Change(DATE, 20_000, MILLIS, REFUSED),
    "null_default": Change(MISSING, None, ["null", "int"], None),
    "union_default": Change(MISSING, "x", ["string", "null"], "x"),
    "bytes_default": Change(MISSING, "\xff", "bytes", "/w=="),
    "symbol_default": Change(MISSING, "B", enum("E", "AB"), "B"),
    "decimal_default": Change(MISSING, "\x04\xd2", decimal(), Decimal("12.34")),
    "fixed_default": Change(MISSING, "\xff\xff\xfb\x2e", [FIXED_DECIMAL, "null"], Decimal("-12.34")),
    "timestamp_default": Change(MISSING, NOON_MILLIS, MILLIS, NOON),
    "time_default": Change(MISSING, 1, logical("long", "time-micros"), "00:00:00.000001"),
    "nested_default": Change(
        MISSING,
        {"x": [{"day": 1}]},
        entries(array(record("Stay", field("day", DATE), field("note", ["null", "string"], default=None)))),
        {"x": [{"day": "1970-01-02", "note": None}]},
    ),
}


class Value(NamedTuple):
    """A value that a driver makes from a text, and the server's JSON of it."""

    schema: object
    kind: str
    text: str
    stored: object


VALUES = {
    "decimal": Value(decimal(), "decimal", "12.34", Decimal("12.34")),
    "negative decimal": Value(["null", decimal()], "decimal", "-1.28", Decimal("-1.28")),
    "decimal with a leading byte": Value(decimal(), "decimal", "1.28", Decimal("1.28")),
    "zero": Value(decimal(), "decimal", "0", 0),
    "fixed decimal": Value(FIXED_DECIMAL, "decimal", "-0.5", Decimal("-0.5")),
    "long decimal": Value(decimal(30), "decimal", "12345678901234567890.12", Decimal("12345678901234567890.12")),
    "beyond the scale": Value(decimal(), "decimal", "12.345", REFUSED),
    "beyond the precision": Value(decimal(), "decimal", "10000", REFUSED),
    "bytes for a decimal": Value(decimal(), "bytes", "12", REFUSED),
    "bytes for a nullable decimal": Value(["null", decimal()], "bytes", "12", REFUSED),
    "bytes for a fixed decimal": Value(FIXED_DECIMAL, "bytes", "1.25", REFUSED),
    "milliseconds": Value(MILLIS, "instant", "2026-01-31T21:00:00.123+09:00", NOON),
    "microseconds": Value(["null", MICROS], "instant", NOON, "2026-01-31T12:00:00.123000Z"),
    "before 1970": Value(MILLIS, "instant", "1969-12-31T23:59:59.999Z", "1969-12-31T23:59:59.999Z"),
    "instant for a long": Value("long", "instant", NOON, REFUSED),
    "instant for a local timestamp": Value(logical("long", "local-timestamp-millis"), "instant", NOON, REFUSED),
    "date": Value(["null", DATE], "date", "1960-01-02", "1960-01-02"),
    "whole float for a long": Value("long", "float", "12.0", 12),
    "whole float for a nullable long": Value(["null", "long"], "float", "12.0", 12),
    "whole float for an int": Value("int", "float", "-12.0", -12),
    "fraction for a long": Value("long", "float", "12.5", REFUSED),
    "rounded float for a long": Value("long", "float", "9007199254740993", REFUSED),
    "large float for an int": Value("int", "float", "3e9", REFUSED),
}


def start(trial: Trial) -> Driver:
    """Starts the job `avro` in a time zone that is not UTC."""
    trial.create_topic("--partitions 1")
    if trial.library == "go":
        # The library's module does not depend on that of the codecs.
        trial.command = go_program(ROOT / "tests/schemas/libraries", "./driver", "go-avro-driver")
    return trial.start("avro", variables={"TZ": "America/New_York"})


def check(trial: Trial, driver: Driver, lines: dict[str, Json], expected: dict[str, object]) -> None:
    """Gives the lines to the driver, and compares the one field of each record that it writes."""
    driver.send({**line, "name": name, "schema": json.dumps(line["schema"])} for name, line in lines.items())
    failures = {event["name"]: event for event in driver.finish().events("failed")}
    found: dict[str, object] = {name: f"refused with {event['code']}" for name, event in failures.items()}
    for line in trial.cluster.run(f"consume {trial.name} --until-end --decode --iso-times -f %k|%s\\n").splitlines():
        name, value = line.split("|", 1)
        [found[name]] = json.loads(value, parse_float=Decimal).values()
    wrong = [
        (name, failures[name]["message"] if name in failures else found.get(name))
        for name, value in expected.items()
        if name not in found or found[name] != value
    ]
    expect(wrong, [], "wrong values")


def avro_values(trial: Trial) -> None:
    """A value is stored as it was meant, or refused."""
    lines = {
        name: {"schema": record("R", field("a", value.schema)), "kind": value.kind, "text": value.text}
        for name, value in VALUES.items()
    }
    check(trial, start(trial), lines, {name: value.stored for name, value in VALUES.items()})


def avro_reader_schema(trial: Trial) -> None:
    """A reader's schema gives an old record its form, or the record is refused. No value changes its meaning."""
    old = {name: change for name, change in CHANGES.items() if change.writer != MISSING}
    topic = f"{trial.name}-old"
    trial.create_topic("--partitions 1", "-old")
    with TemporaryDirectory() as folder:
        file = Path(folder) / "old.avsc"
        file.write_text(json.dumps(record("R", *(field(name, change.writer) for name, change in old.items()))))
        trial.cluster.run(f"schema register {topic}-value {file}")
    written = {name: change.written for name, change in old.items()}
    trial.cluster.run(f"produce {topic} --encode --avro-base64", json.dumps(written))
    # Each reader has one field, and skips all the others.
    lines = {
        name: {
            "schema": record("R", field(name, change.reader, **({} if name in old else {"default": change.written}))),
            "from": topic,
        }
        for name, change in CHANGES.items()
    }
    check(trial, start(trial), lines, {name: change.read for name, change in CHANGES.items()})
