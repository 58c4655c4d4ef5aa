"""An application with Confluent's serializers for Python, before and after a move to another registry and cluster.

`write` registers schemas, writes records, and prints their values by topic as JSON. `read` checks the copy.
"""

import json
import os
import sys
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from order_pb2 import Order


def avro(name: str, fields: list[dict[str, Any]], *references: SchemaReference) -> Schema:
    """The schema of a record."""
    record = {"type": "record", "name": name, "namespace": "shop", "fields": fields}
    return Schema(json.dumps(record), "AVRO", list(references))


def json_object(**types: str) -> Schema:
    """The schema of an open object. Karapace has no references for JSON Schema."""
    properties = {name: {"type": of_property} for name, of_property in types.items()}
    return Schema(json.dumps({"type": "object", "title": "Order", "properties": properties}), "JSON")


ID = {"name": "id", "type": "string"}
NOTE = {"name": "note", "type": "string", "default": "ü"}
TOTAL = {"name": "total", "type": "shop.Money", "default": {"cents": 0}}
MONEY = SchemaReference("shop.Money", "money.avsc", 1)
DELETED = avro("Order", [ID, NOTE])
# The topic, the schema and the value of each record.
RECORDS: list[tuple[str, Any, Any]] = [
    ("avro", avro("Order", [ID]), {"id": "ü"}),
    ("avro", DELETED, {"id": "b", "note": "deleted"}),
    ("avro", avro("Order", [ID, TOTAL], MONEY), {"id": "c", "total": {"cents": 5}}),
    ("json", json_object(id="string"), {"id": "ü"}),
    ("json", json_object(id="string", cents="integer"), {"id": "b", "cents": 5}),
    ("protobuf", Order, Order(id="ü", total={"cents": 5}, counts={"a": 1}, paid_at={"seconds": 1})),
]
# Karapace stores the map of a descriptor as a list of entries.
ORDER_AS_JSON = {
    "id": "ü",
    "total": {"cents": 5},
    "counts": [{"key": "a", "value": 1}],
    "paid_at": "1970-01-01T00:00:01Z",
}


def new_client() -> SchemaRegistryClient:
    """A client with an empty cache."""
    return SchemaRegistryClient({"url": os.environ["URL"]})


def serialize(topic: str, schema: Any, value: Any, *, register: bool) -> bytes:
    """Encodes a value. The serializer registers its schema, or looks it up."""
    client, settings = new_client(), {"auto.register.schemas": register}
    if topic == "avro":
        serializer = AvroSerializer(client, schema, conf=settings)
    else:
        serializer = {"json": JSONSerializer, "protobuf": ProtobufSerializer}[topic](schema, client, conf=settings)
    return serializer(value, SerializationContext(topic, MessageField.VALUE))


def write() -> None:
    """Fills the old registry and the old cluster."""
    client, producer = new_client(), Producer({"bootstrap.servers": os.environ["KAFKA"]})
    client.set_compatibility(level="BACKWARD_TRANSITIVE")
    client.register_schema("money.avsc", avro("Money", [{"name": "cents", "type": "long"}]))
    client.register_schema("protobuf-value", Schema('syntax = "proto3"; package shop; message Customer {}', "PROTOBUF"))
    # The second version of this subject is incompatible with the first.
    client.set_compatibility("json-value", "NONE")
    values: dict[str, list[Any]] = {}
    for number, (topic, schema, value) in enumerate(RECORDS):
        # This leaves a gap in the ids.
        client.register_schema(f"gap-{number}", avro(f"Gap{number}", []))
        client.delete_subject(f"gap-{number}")
        client.delete_subject(f"gap-{number}", permanent=True)
        producer.produce(topic, serialize(topic, schema, value, register=True))
        values.setdefault(topic, []).append(ORDER_AS_JSON if schema is Order else value)
    assert producer.flush(60) == 0
    client.delete_version("avro-value", 2)
    # A deleted subject, with a slash in its name and the id of another subject.
    client.register_schema("old/orders", avro("Order", [ID]))
    client.delete_subject("old/orders")
    print(json.dumps(values))


def read() -> None:
    """The records must have their values, and the serializers must make the same bytes, and so the same ids."""
    client, consumer = new_client(), Consumer({"bootstrap.servers": os.environ["KAFKA"], "group.id": "moved"})
    deserializers = {
        "avro": AvroDeserializer(client),
        "json": JSONDeserializer(None, None, client),
        "protobuf": ProtobufDeserializer(Order, schema_registry_client=client),
    }
    for name, deserializer in deserializers.items():
        consumer.assign([TopicPartition(name, 0, OFFSET_BEGINNING)])
        for topic, schema, value in (record for record in RECORDS if record[0] == name):
            data = consumer.poll(60).value()
            assert deserializer(data, SerializationContext(topic, MessageField.VALUE)) == value, value
            for register in () if schema is DELETED else (False, True):
                assert serialize(topic, schema, value, register=register) == data, (value, register)
    consumer.close()


{"write": write, "read": read}[sys.argv[1]]()
