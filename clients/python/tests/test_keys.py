"""The form of keys with a Protobuf schema."""

import json
import unittest
from pathlib import Path

from google.protobuf import any_pb2, json_format, message_factory
from google.protobuf.descriptor_pb2 import FileDescriptorProto

from thalweg._keys import protobuf_key

# A message with a group and an Any. Its payloads are in hex.
PACKED_KEY = Path(__file__).parents[3] / "tests/schemas/packed-key.json"


class Keys(unittest.TestCase):
    def test_a_group_and_an_any_get_the_form_of_a_key(self) -> None:
        case = json.loads(PACKED_KEY.read_text())
        imported = FileDescriptorProto.FromString(any_pb2.DESCRIPTOR.serialized_pb)
        kind = message_factory.GetMessages([imported, json_format.ParseDict(case["file"], FileDescriptorProto())])["P"]

        def key_of(payload: str) -> str:
            message = kind.FromString(bytes.fromhex(payload))
            return protobuf_key(message.SerializeToString(deterministic=True), kind.DESCRIPTOR).hex()

        self.assertEqual([key_of(case["given"]), key_of(case["key"])], [case["key"], case["key"]])
        self.assertRaisesRegex(ValueError, "a/X", key_of, case["unknown"])
