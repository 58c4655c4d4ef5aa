"""Avro with Python's types. The conformance suite has the cases that all libraries share."""

import json
import os
import unittest
import uuid
from collections import deque
from copy import deepcopy
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any

import thalweg
from thalweg import Schema
from thalweg._formats import avro, avro_resolution
from thalweg.testing import make_record

DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 6, "scale": 2}
DATE = {"type": "int", "logicalType": "date"}
INSTANT = {"type": "long", "logicalType": "timestamp-millis"}
LOCAL = {"type": "long", "logicalType": "local-timestamp-micros"}
NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)
NAIVE = NOON.replace(tzinfo=None)


def record(name: str, *fields: object) -> object:
    return {"type": "record", "name": name, "fields": fields}


def enum(name: str) -> object:
    return {"type": "enum", "name": name, "symbols": ["X"]}


ID = {"name": "id", "type": "int"}
CREATED, DELETED = record("shop.Created", ID), record("shop.Deleted", ID)


def encode(schema: object, value: object) -> bytes:
    return avro(json.dumps(schema), [])[0](value)


def resolved(writer: object, value: object, reader: object) -> Any:
    return avro_resolution((json.dumps(writer), []), (json.dumps(reader), []))(encode(writer, value))


class Avro(unittest.TestCase):
    def test_a_refusal_names_the_field_and_the_remedy(self) -> None:
        for kind, value, remedy in [
            (INSTANT, NAIVE, "with a time zone"),
            (["null", "string", INSTANT], NAIVE, "with a time zone"),
            ({"type": "array", "items": INSTANT}, deque([NAIVE]), "with a time zone"),
            (LOCAL, NOON, "tzinfo=None"),
            ({"type": "int", "logicalType": "time-millis"}, time(12, tzinfo=UTC), "tzinfo=None"),
            (DATE, NOON, r"value\.date"),
            (DECIMAL, b"12.34", "decimal.Decimal"),
            (DECIMAL, Decimal("1.505"), "more than 2 digits after the point"),
            (DECIMAL, Decimal(10000), "precision 6"),
            (DECIMAL, Decimal("NaN"), "finite"),
            ([INSTANT, "int"], 2**40, r"\('long', value\)"),
        ]:
            with self.subTest(kind), self.assertRaisesRegex(ValueError, rf"value\.at.*{remedy}"):
                encode(record("R", {"name": "at", "type": kind}), {"at": value})

    def test_a_union_takes_the_branch_that_keeps_the_value(self) -> None:
        for schema, value in [
            ([DATE, INSTANT], NOON),
            ([DATE, LOCAL], NAIVE),
            ([INSTANT, DATE], date(2026, 1, 31)),
            ([DECIMAL, {"type": "fixed", "name": "F", "size": 2}], b"12"),
            (["long", "double"], 12.0),
            (DECIMAL, Decimal("-12.34")),
        ]:
            write, read = avro(json.dumps(schema), [])
            self.assertEqual(repr(read(write(value))), repr(value))

    def test_a_value_with_one_meaning_needs_no_branch(self) -> None:
        why = {"name": "why", "type": ["null", "string"]}
        for schema, value, branch in [
            ([DATE, "long"], 5, "long"),
            (["null", INSTANT, "int"], 5, "int"),
            (["string", INSTANT], 5, "long"),
            (["int", "long"], 5, "int"),
            (["int", "long"], 2**40, "long"),
            ([enum("A"), "string"], "Y", "string"),
            ([{"type": "array", "items": "int"}, "bytes"], b"a", "bytes"),
            ([record("Why", ID, why), CREATED], {"id": 1}, "shop.Created"),
        ]:
            with self.subTest(schema):
                self.assertEqual(encode(schema, value), encode(schema, (branch, value)))

    def test_a_value_with_several_meanings_needs_its_branch(self) -> None:
        texts = {"type": "map", "values": "string"}
        for schema, value in [
            ([DATE, INSTANT], 5),
            ([enum("A"), enum("B")], "X"),
            (["string", enum("A")], "X"),
            ([CREATED, DELETED], {"id": 1}),
            ([CREATED, record("Why", ID, {"name": "why", "type": "string", "default": ""})], {"id": 1}),
            ([CREATED, {"type": "map", "values": "int"}], {"id": 1}),
            ([record("R", {"name": "a", "type": [enum("A"), enum("B")]}), texts], {"a": "X"}),
        ]:
            with self.subTest(schema):
                self.assertRaisesRegex(TypeError, r"name one, as in \('.*', value\)", encode, schema, value)

    def test_a_decoded_record_keeps_its_branch(self) -> None:
        def events(*branches: object) -> object:
            items = {"name": "all", "type": {"type": "array", "items": branches}}
            return record("R", {"name": "first", "type": ["null", CREATED]}, items)

        schema = events("shop.Created", DELETED)
        value = {"first": None, "all": [("shop.Deleted", {"id": 1}), ("shop.Created", {"id": 1})]}
        write, read = avro(json.dumps(schema), [])
        for found in read(write(value)), resolved(schema, value, events(DELETED, "shop.Created")):
            self.assertEqual(found["all"], [{"id": 1}] * 2)
            self.assertEqual([one.type_name for one in found["all"]], ["shop.Deleted", "shop.Created"])
            self.assertEqual(write(deepcopy(found)), write(value))
        old = resolved(events("shop.Created"), {"first": None, "all": [{"id": 1}]}, schema)
        self.assertEqual(old["all"][0].type_name, "shop.Created")
        renamed = {"type": "record", "name": "shop.Gone", "aliases": ["Deleted"], "fields": [ID]}
        self.assertEqual(resolved(DELETED, {"id": 1}, [CREATED, renamed]).type_name, "shop.Gone")
        self.assertIs(type(avro(json.dumps(["null", CREATED]), [])[1](b"\2\2")), dict)

    def test_zeros_at_the_end_of_a_decimal_do_not_count(self) -> None:
        for schema in DECIMAL, {**DECIMAL, "type": "fixed", "name": "F", "size": 3}:
            write, read = avro(json.dumps(schema), [])
            for value in map(Decimal, ["1.500", "0.000", "-9999.990000", "0e9"]):
                self.assertEqual(read(write(value)), value)

    def test_a_timestamp_in_nanoseconds_takes_a_datetime(self) -> None:
        for logical, value in [("timestamp-nanos", NOON), ("local-timestamp-nanos", NAIVE)]:
            write, read = avro(json.dumps({"type": "long", "logicalType": logical}), [])
            self.assertEqual(read(write(value.replace(microsecond=1))), 1_769_860_800_000_001_000)

    def test_days_and_months_do_not_become_each_other(self) -> None:
        plain = {"type": "fixed", "name": "D", "size": 12}
        duration, month = {**plain, "logicalType": "duration"}, bytes([1] + [0] * 11)
        write, read = avro(json.dumps(duration), [])
        self.assertEqual(read(write(timedelta(days=45, seconds=1))), timedelta(days=45, seconds=1))
        self.assertRaisesRegex(ValueError, "months", read, month)
        self.assertRaisesRegex(ValueError, "months", resolved, duration, month, ["null", duration])
        self.assertEqual(resolved(duration, month, plain), month)
        self.assertEqual(encode(duration, timedelta(days=45)), bytes([0, 0, 0, 0, 45, 0, 0, 0, 0, 0, 0, 0]))

    def test_values_and_defaults_have_the_logical_types_of_the_reader(self) -> None:
        self.assertEqual(resolved(INSTANT, NOON, ["null", INSTANT]), NOON)
        self.assertEqual(resolved(DATE, date(1970, 1, 2), "int"), 1)
        self.assertEqual((resolved("bytes", b"a", "string"), resolved("string", "a", "bytes")), ("a", b"a"))
        days = {"name": "days", "type": {"type": "array", "items": DATE}, "default": [1]}
        old, new = ({"type": "array", "items": items} for items in (record("R"), record("R", days)))
        found = resolved(old, [{}, {}], new)
        self.assertEqual(found, [{"days": [date(1970, 1, 2)]}] * 2)
        self.assertIsNot(found[0]["days"], found[1]["days"])

    def test_a_reader_that_does_not_fit_names_the_two_types(self) -> None:
        for writer, value, reader, message in [
            ("long", 1, "int", "long cannot be read as int"),
            (["null", "string"], None, "string", "union [null, string] cannot be read as string"),
            (record("Cat"), {}, record("Dog"), "record Cat cannot be read as record Dog"),
        ]:
            with self.assertRaises(ValueError) as refusal:
                resolved(writer, value, reader)
            self.assertEqual(str(refusal.exception), f"the writer's {message}")

    def test_a_type_is_resolved_also_where_it_is_only_named(self) -> None:
        def pair(first: str, second: str, kind: object) -> object:
            inner = record("Inner", {"name": "at", "type": kind})
            return record("R", {"name": first, "type": inner}, {"name": second, "type": ["null", "Inner"]})

        found = resolved(pair("a", "b", INSTANT), {"a": {"at": 5}, "b": {"at": 5}}, pair("b", "a", "long"))
        self.assertEqual(found, {name: {"at": 5} for name in "ab"})

    def test_branches_are_told_apart_also_where_they_are_only_named(self) -> None:
        def chain(*branches: object) -> object:
            return record("sale.P", {"name": "next", "type": ["null", "sale.P", *branches]})

        writer, reader = chain(record("refund.P", {"name": "next", "type": "null"})), chain()
        sales = {"next": ("sale.P", {"next": None})}
        self.assertEqual(resolved(writer, sales, reader), {"next": {"next": None}})
        with self.assertRaisesRegex(ValueError, r"refund\.P.*alias"):
            resolved(writer, {"next": ("refund.P", {"next": None})}, reader)

        x, y = {"name": "x", "type": "int"}, {"name": "y", "type": "int", "default": 0}
        old, new = (
            record(
                "R",
                {"name": "a", "type": first},
                {"name": "b", "type": record("B", x)},
                {"name": "c", "type": ["A", "B"]},
            )
            for first in (record("A"), {"type": "record", "name": "A", "fields": [y], "aliases": ["B"]})
        )
        self.assertEqual(resolved(old, {"a": {}, "b": {"x": 1}, "c": {"x": 2}}, new)["c"], {"x": 2})

    def test_a_number_in_a_key_needs_a_clear_branch(self) -> None:
        def key(schema: object, value: object) -> bytes:
            return avro(json.dumps(schema), [], has_keys=True)[0](value)

        for schema, value in [(["long", "int"], 5), (["float", "double"], 0.5), (["long", DECIMAL], Decimal(5))]:
            self.assertRaisesRegex(TypeError, "name one", key, schema, value)
        self.assertEqual(key(["long", "int"], ("int", 5)), b"\2\n")
        self.assertEqual(key(["string", "long"], 5), b"\2\n")
        self.assertEqual(key(["long", "int", "boolean"], True), b"\4\1")

    def test_a_reader_has_references_and_needs_avro(self) -> None:
        client = self.enterContext(thalweg.Client(os.environ["THALWEG_BOOTSTRAP"]))
        used, subject = uuid.uuid4().hex, uuid.uuid4().hex
        client.encode(used, {}, Schema("avro", json.dumps(record("R", {"name": "a", "type": "int", "default": 7}))))
        old = make_record(None, key=client.encode(subject, {}, Schema("avro", json.dumps(record("R")))))
        reader = Schema("avro", '["null", "R"]', (thalweg.SchemaReference("R", used),))
        self.assertEqual((client.decode(old, reader, key=True), client.decode(old, key=True)), ({"a": 7}, {}))
        other = make_record(client.encode(uuid.uuid4().hex, 1, Schema("json", '{"type": "integer"}')))
        self.assertRaisesRegex(thalweg.InvalidRecord, "not Avro", client.decode, other, reader)
        self.assertRaisesRegex(thalweg.Error, "INVALID_REQUEST", client.decode, other, Schema("json", "{}"))
