"""Keys and values with schemas. tools/check-conformance runs these tests with a server."""

import asyncio
import json
import os
import sys
import unittest
import uuid
from datetime import timedelta
from decimal import Decimal
from pathlib import Path
from unittest.mock import patch

from google.protobuf import json_format, message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorProto
from google.protobuf.wrappers_pb2 import DoubleValue, FloatValue

import thalweg
import thalweg.aio
from thalweg import Schema
from thalweg._formats import avro, json_encoder, message_indexes, read_message
from thalweg.testing import make_record
from thalweg.v1.producer_pb2 import ProduceRequest, ProduceResponse
from thalweg.v1.schema_pb2 import EncodeValuesRequest, GetSchemaVersionRequest
from thalweg.v1.schema_pb2_grpc import SchemaServiceStub

ADDRESS = os.environ["THALWEG_BOOTSTRAP"]
# Keys that writers could give several forms. A schema in Protobuf is the JSON of its file's descriptor.
EQUAL_KEYS = Path(__file__).parents[3] / "tests/schemas/equal-keys.json"
# The name and the text of a schema, and a list that uses it.
WITH_REFERENCE = {
    "avro": (
        "Inner",
        '{"type":"record","name":"Inner","fields":[{"name":"id","type":"string"}]}',
        '{"type":"array","items":"Inner"}',
    ),
    "json": (
        "inner.json",
        '{"properties":{"id":{"type":"string"}}}',
        '{"$id":"https://shop.invalid/a.json","items":{"$ref":"inner.json"}}',
    ),
}


class Schemas(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.client = self.enterContext(thalweg.Client(ADDRESS))
        self.aio = await self.enterAsyncContext(thalweg.aio.Client(ADDRESS))
        self.topic = uuid.uuid4().hex
        self.subject = f"{self.topic}-value"

    async def test_a_worker_reads_a_message_and_a_known_schema_needs_no_call(self):
        client, sent, jobs = self.client, ProduceRequest(topic="ü"), []
        client.create_topic(self.topic)
        client.producer(self.topic).send(client.encode(self.subject, sent))
        worker = client.worker(self.topic, self.topic)
        worker.run(lambda job: (jobs.append(job), worker.stop()))
        self.assertEqual(client.decode(jobs[0], ProduceRequest), sent)
        version = client.stub(SchemaServiceStub).GetSchemaVersion(GetSchemaVersionRequest(subject=self.subject)).version
        payload = sent.SerializeToString()
        header = b"\1" + uuid.UUID(version.guid).bytes + jobs[0].value[5 : -len(payload)]
        record = make_record(None, key=payload, headers={"__key_schema_id": header})
        self.assertEqual(await self.aio.decode(record, ProduceRequest, key=True), sent)

        client.close()
        self.assertEqual(client.decode(make_record(client.encode(self.subject, sent)), ProduceRequest), sent)
        self.assertRaises(thalweg.InvalidRecord, client.decode, jobs[0], ProduceResponse)
        self.assertRaisesRegex(thalweg.Error, "needs the class", client.decode, jobs[0])

    async def test_values_are_checked_and_read_with_references(self):
        for kind, (name, inner, outer) in WITH_REFERENCE.items():
            used, subject = uuid.uuid4().hex, uuid.uuid4().hex
            self.client.encode(used, {"id": ""}, Schema(kind, inner))
            schema = Schema(kind, outer, [thalweg.SchemaReference(name, used)])
            (data,) = set(await asyncio.gather(*(self.aio.encode(subject, [{"id": "ü"}], schema) for _ in range(50))))
            self.assertEqual(self.client.decode(make_record(data)), [{"id": "ü"}])
            self.assertRaises(thalweg.InvalidRecord, self.client.decode, make_record(data[:-2]))
            self.assertRaisesRegex(thalweg.InvalidRecord, r"\.id", self.client.encode, subject, [{"id": 5}])
        with self.assertRaisesRegex(thalweg.InvalidRecord, "typo"):
            self.client.encode(uuid.uuid4().hex, {"id": "", "typo": 1}, Schema("avro", WITH_REFERENCE["avro"][1]))
        data = self.client.encode(self.subject, b"abc", Schema("avro", '"bytes"'))
        self.assertEqual((data[5:], self.client.decode(make_record(data))), (b"abc", b"abc"))

    def test_avro_changes_no_value(self):
        def encode(schema, value):
            return avro(json.dumps(schema), [])[0](value)

        def record(name, **field):
            return {"type": "record", "name": name, "fields": [{"name": "a", **field}]}

        twins = [record("X", type="int"), record("Y", type="int")]
        for schema, value in [(["null", "float"], 1e300), ("double", 2**53 + 1)]:
            self.assertRaises(ValueError, encode, schema, value)
        self.assertRaisesRegex(TypeError, "name one", encode, twins, {"a": 1})
        for schema, value, payload in [
            (twins, ("Y", {"a": 1}), b"\2\2"),
            ([{"type": "int", "logicalType": "date"}, "string"], "20200101", b"\2\x1020200101"),
            (["double", "long"], 2**53 + 1, b"\2\x82" + b"\x80" * 6 + b"\x20"),
            (["float", "double"], 0.0, b"\2" + bytes(8)),
            (record("n.R", type=["null", "R"]), {"a": {"a": None}}, b"\2\0"),
            (record("R", type="bytes", default="\xff"), {}, b"\2\xff"),
            (record("R", type="string", default=None), {"a": ""}, b"\0"),
            ({"type": "enum", "name": "E", "symbols": ["a", "a-b"]}, "a-b", b"\2"),
        ]:
            self.assertEqual(encode(schema, value), payload)

    def test_multiples_are_decimal(self):
        encode = json_encoder('{"multipleOf": 0.01}', [])
        self.assertEqual(encode(19.99), b"19.99")
        self.assertRaises(ValueError, encode, 19.995)

    def test_json_values_are_exact_or_refused(self) -> None:
        schema = Schema("json", '{"type":"object"}')
        for value in b"\7", bytearray(1), {1}, float("nan"), [float("-inf")], {1: "a", "1": "b"}, {None: 1}:
            with self.assertRaisesRegex(thalweg.Error, r"INVALID_RECORD.*value\.a"):
                self.client.encode(self.subject, {"a": value}, schema)
        sent = {"a": [2**70, 0.1, True, None, {"b": "ü"}]}
        self.assertEqual(self.client.decode(make_record(self.client.encode(self.subject, sent, schema))), sent)

    async def test_nulls_stay_and_mistakes_have_codes(self):
        client = self.client
        self.assertEqual((client.encode("none", None), await self.aio.decode(make_record(None))), (None, None))
        for data in (b"", b"text", b"\0\0", b"\1short"):
            self.assertRaises(thalweg.PermanentError, client.decode, make_record(data))
        self.assertRaisesRegex(thalweg.Error, "UNKNOWN_SCHEMA", client.decode, make_record(b"\0\xff\xff\xff\xff"))
        self.assertRaisesRegex(thalweg.Error, "UNKNOWN_SUBJECT", client.encode, self.subject, 1)
        with patch.dict(sys.modules, fastavro=None):
            self.assertRaisesRegex(
                thalweg.Error, "UNSUPPORTED", client.encode, self.subject, 1, Schema("avro", '"int"')
            )

    async def test_a_key_has_the_bytes_that_the_broker_gives_it(self) -> None:
        decimal = '{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}'
        keys = [("-1.28", Decimal("-1.28"), Schema("avro", decimal))]
        for case in json.loads(EQUAL_KEYS.read_text()):
            if case["format"] == "protobuf":
                file = json_format.Parse(case["schema"], FileDescriptorProto())
                message = message_factory.GetMessages([file])["K"]()
                keys.append((case["key"], json_format.Parse(case["key"], message), None))
            else:
                keys.append((case["key"], json.loads(case["key"]), Schema(case["format"], case["schema"])))
        for text, key, schema in keys:
            subject = uuid.uuid4().hex
            found = [
                self.client.encode(f"{subject}-key", key, schema),
                self.client.encode(subject, key, schema, key=True),
            ]
            request = EncodeValuesRequest(subject=f"{subject}-key", json=[text.encode()])
            [expected] = self.client.stub(SchemaServiceStub).EncodeValues(request).values
            self.assertEqual(found, [expected, expected])

    async def test_a_new_version_of_any_subject_moves_no_key(self) -> None:
        subject = uuid.uuid4().hex
        first, second = (Schema("json", json.dumps({"type": kind})) for kind in ("integer", "number"))
        key = self.client.encode(subject, 1, first, key=True)
        with self.assertRaisesRegex(thalweg.Error, "another partition"):
            self.client.encode(subject, 1, second, key=True)
        latest = self.client.stub(SchemaServiceStub).GetSchemaVersion(GetSchemaVersionRequest(subject=subject))
        self.assertEqual(latest.version.version, 1)
        # A value can add a version. The other client has no cached schema.
        self.client.encode(subject, 1, second)
        self.assertEqual(await self.aio.encode(subject, 1, first, key=True), key)
        for schema in second, None:
            with self.assertRaisesRegex(thalweg.Error, "another partition"):
                self.client.encode(subject, 1, schema, key=True)
        self.assertEqual(self.client.encode(f"{subject}-key", 1, first), key)

    async def test_indexes_name_nested_messages(self):
        nested = [{"name": "E", "options": {"map_entry": True}}, {"name": "C"}]
        file = FileDescriptorProto(message_type=[{"name": "A"}, {"name": "B", "nested_type": nested}])
        found = message_indexes(file.SerializeToString())
        self.assertEqual((found["A"][0], found["B.C"]), (b"\0", [b"\4\2\2", b"\4\2\0"]))

    async def test_an_index_that_two_messages_share_needs_data_that_fits(self) -> None:
        indexes = {"A": [b"\4\0\2", b"\4\0\0"], "google.protobuf.DoubleValue": [b"\4\0\4", b"\4\0\2"]}
        sent = DoubleValue(value=1)
        self.assertEqual(read_message(b"\4\0\2" + sent.SerializeToString(), indexes, DoubleValue), sent)
        with self.assertRaisesRegex(ValueError, "is no message"):
            read_message(b"\4\0\2" + FloatValue(value=1).SerializeToString(), indexes, DoubleValue)

    async def test_a_record_that_its_topic_refuses_fails_alone(self):
        self.client.create_topic(self.topic, partitions=1, configs={"value.schema.validation": "full"})
        producer, schema = (
            self.client.producer(self.topic, linger=timedelta(minutes=1)),
            Schema("json", '{"type":"integer"}'),
        )
        with patch.dict(sys.modules, jsonschema=None):
            deliveries = [producer.send(self.client.encode(self.subject, value, schema)) for value in (1, "text", 2)]
        self.assertRaisesRegex(thalweg.Error, "INVALID_RECORD", producer.flush)
        self.assertEqual(deliveries[2].result().offset, 1)

    async def test_a_message_needs_no_indexes_and_keeps_unknown_fields(self) -> None:
        data = self.client.encode(self.subject, DoubleValue(value=1.5)) + b"\x48\x01"
        self.assertEqual(self.client.encode(self.subject, self.client.decode(make_record(data), DoubleValue)), data)
        self.assertRaises(thalweg.InvalidRecord, self.client.decode, make_record(data[:5] + data[6:]), DoubleValue)
        bare = make_record(data[:5] + data[6:-2])
        self.assertEqual(self.client.decode(bare, DoubleValue).value, 1.5)
        self.assertRaises(thalweg.InvalidRecord, self.client.decode, bare, FloatValue)

    async def test_doubtful_schemas_give_warnings(self) -> None:
        for text, warning in (('{"name": "x"}', "schema of subject"), (r'{"pattern": "\\p{L}"}', "unchecked")):
            with self.assertLogs("thalweg") as logs:
                self.assertEqual(self.client.encode(uuid.uuid4().hex, "a", Schema("json", text))[5:], b'"a"')
            self.assertIn(warning, logs.output[0])
        tuples = Schema("json", r'{"prefixItems": [{"pattern": "\\p{L}"}], "items": false}')
        with self.assertLogs("thalweg"):
            self.client.encode(self.subject, ["a"], tuples)
        self.assertRaises(thalweg.InvalidRecord, self.client.encode, self.subject, ["a", "b"], tuples)
