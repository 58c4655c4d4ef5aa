"""Confluent's serializers for Python. `write` stores one record of each format in a file, and `read` checks all.

`produce` sends all these records to topics, which must accept them, and refuse them without their last byte.
"""

import os
import sys
from pathlib import Path

from confluent_kafka import KafkaError, Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from order_pb2 import Order

AVRO, JSON = (Path(__file__).with_name(name).read_text() for name in ("order.avsc", "order.json"))
TOKEN = os.environ["TOKEN"]


def produce(topic: str, value: bytes) -> int | None:
    """Writes a record with Kafka's protocol. Returns the code of the error."""
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN"}
    login |= {"sasl.username": "app", "sasl.password": TOKEN}
    producer = Producer({"bootstrap.servers": os.environ["KAFKA"], **(login if TOKEN else {})})
    codes: list[int | None] = []
    producer.produce(topic, value, on_delivery=lambda error, _: codes.append(error.code() if error else None))
    assert producer.flush(60) == 0, topic
    return codes[0]


credential = {"basic.auth.user.info": f"app:{TOKEN}"} if TOKEN else {}
client = SchemaRegistryClient({"url": os.environ["URL"], **credential})
formats = {
    "avro": (AvroSerializer(client, AVRO), AvroDeserializer(client), {"id": "ü"}),
    "json": (JSONSerializer(JSON, client), JSONDeserializer(None, None, client), {"id": "ü"}),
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
        continue
    for file in Path().glob(f"*.{name}"):
        if sys.argv[1] == "read":
            assert deserializer(file.read_bytes(), context) == value, file
        else:
            assert produce(name, file.read_bytes()) is None, file
            assert produce(name, file.read_bytes()[:-1]) == KafkaError.INVALID_RECORD, file
