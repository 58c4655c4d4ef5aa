"""Confluent's serializers for Python. `write` stores one record of each format in a file, and `read` checks all."""

import json
import os
import sys
from pathlib import Path

from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from order_pb2 import Order

AVRO = {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "string"}]}
JSON = {"title": "Order", "type": "object", "properties": {"id": {"type": "string"}}}
credential = {"basic.auth.user.info": f"app:{os.environ['TOKEN']}"} if os.environ["TOKEN"] else {}
client = SchemaRegistryClient({"url": os.environ["URL"], **credential})
formats = {
    "avro": (AvroSerializer(client, json.dumps(AVRO)), AvroDeserializer(client), {"id": "ü"}),
    "json": (JSONSerializer(json.dumps(JSON), client), JSONDeserializer(None, None, client), {"id": "ü"}),
    "protobuf": (
        ProtobufSerializer(Order, client),
        ProtobufDeserializer(Order, schema_registry_client=client),
        Order(id="ü", total={"cents": 5}, counts={"a": 1}),
    ),
}
for name, (serializer, deserializer, value) in formats.items():
    context = SerializationContext(name, MessageField.VALUE)
    if sys.argv[1] == "write":
        Path(f"python.{name}").write_bytes(serializer(value, context))
        # The client now has the answer to its registration in its cache.
        assert deserializer(Path(f"python.{name}").read_bytes(), context) == value, name
    else:
        for writer in ("python", "node"):
            assert deserializer(Path(f"{writer}.{name}").read_bytes(), context) == value, (writer, name)
