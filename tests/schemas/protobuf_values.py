"""Makes random messages with Google's protobuf library, and compares its JSON with ours."""

import math
import random
import struct
from typing import Any

from google.protobuf import message_factory
from google.protobuf.descriptor import FieldDescriptor

INTEGERS = {
    FieldDescriptor.CPPTYPE_INT32: (-(2**31), 2**31 - 1),
    FieldDescriptor.CPPTYPE_INT64: (-(2**63), 2**63 - 1),
    FieldDescriptor.CPPTYPE_UINT32: (0, 2**32 - 1),
    FieldDescriptor.CPPTYPE_UINT64: (0, 2**64 - 1),
}
FLOATS = {FieldDescriptor.CPPTYPE_FLOAT: "<f", FieldDescriptor.CPPTYPE_DOUBLE: "<d"}
TEXTS = ["", "a", "NaN", "7", "grün \U0001f600", 'a "b"\\\n\0']
DEPTH = 3


class Messages:
    """A seeded source of messages. An `Any` gets one of `types`."""

    def __init__(self, seed: str, types: list[Any]) -> None:
        self.chance = random.Random(seed)
        self.types = types

    def message(self, descriptor: Any, depth: int = 0) -> Any:
        """A message of this type."""
        message = message_factory.GetMessageClass(descriptor)()
        self.fill(message, depth)
        return message

    def fill(self, message: Any, depth: int) -> None:
        """Sets the fields. Well-known types only get values that Google's JSON can hold."""
        message.SetInParent()
        nanos = self.chance.choice([0, 5_000_000, self.chance.randrange(10**9)])
        match message.DESCRIPTOR.full_name:
            case "google.protobuf.Timestamp":
                message.seconds = self.integer(-62_135_596_800, 253_402_300_799)
                message.nanos = nanos
            case "google.protobuf.Duration":
                sign = self.chance.choice([1, -1])
                message.seconds = sign * self.integer(0, 315_576_000_000)
                message.nanos = sign * nanos
            case "google.protobuf.FieldMask":
                message.paths.extend(self.chance.sample(["a", "user.first_name", "b2"], self.chance.randrange(3)))
            case "google.protobuf.Any":
                if depth < DEPTH:
                    message.Pack(self.message(self.chance.choice(self.types), depth + 1))
            case "google.protobuf.Value":
                self.set(message, self.chance.choice(message.DESCRIPTOR.fields), depth)
                if not math.isfinite(message.number_value):
                    message.number_value = 0.5
            case _:
                self.fill_fields(message, depth)

    def fill_fields(self, message: Any, depth: int) -> None:
        """Sets the required fields, and fewer of the others at each level."""
        descriptor = message.DESCRIPTOR
        if depth and descriptor.GetOptions().message_set_wire_format:
            return  # This known difference would hide all others of the outer message.
        extensions = sorted(descriptor.file.pool.FindAllExtensions(descriptor), key=lambda field: field.number)
        for field in [*descriptor.fields, *extensions]:
            if field.is_required or (depth < DEPTH and self.chance.random() < 0.7 / (1 + depth)):
                self.set(message, field, depth)

    def set(self, message: Any, field: Any, depth: int) -> None:
        """Sets one field."""
        value = message.Extensions[field] if field.is_extension else getattr(message, field.name)
        if field.is_repeated:
            for _ in range(self.chance.randint(1, 3)):
                self.add(value, field, depth)
        elif field.message_type:
            self.fill(value, depth + 1)
        elif field.is_extension:
            message.Extensions[field] = self.scalar(field)
        else:
            setattr(message, field.name, self.scalar(field))

    def add(self, values: Any, field: Any, depth: int) -> None:
        """Adds an item to a list, or an entry to a map."""
        if not field.message_type:
            values.append(self.scalar(field))
        elif not field.message_type.GetOptions().map_entry:
            self.fill(values.add(), depth + 1)
        else:
            key, value = field.message_type.fields
            if value.message_type:
                self.fill(values[self.scalar(key)], depth + 1)
            else:
                values[self.scalar(key)] = self.scalar(value)

    def scalar(self, field: Any) -> Any:
        """A value that is not a message."""
        if field.cpp_type in INTEGERS:
            return self.integer(*INTEGERS[field.cpp_type])
        if layout := FLOATS.get(field.cpp_type):
            (number,) = struct.unpack(layout, self.chance.randbytes(struct.calcsize(layout)))
            special = self.chance.choice([0.0, -0.0, math.nan, math.inf, -math.inf])
            return self.chance.choice([number, special, self.chance.uniform(-180, 180)])
        if field.enum_type:
            return self.chance.choice(field.enum_type.values).number
        if field.type == field.TYPE_BYTES:
            return self.chance.randbytes(self.chance.randrange(6))
        return self.chance.choice(TEXTS if field.type == field.TYPE_STRING else [False, True])

    def integer(self, least: int, most: int) -> int:
        """Often a limit."""
        return self.chance.choice([least, most, 0, 1, self.chance.randint(least, most)])


def difference(ours: Any, googles: Any) -> str | None:
    """The first place where two values of JSON differ, apart from the documented mapping."""
    if isinstance(ours, list) and isinstance(googles, list):
        return difference(dict(enumerate(ours)), dict(enumerate(googles)))
    if isinstance(ours, dict) and isinstance(googles, dict):
        if googles.get("@type") == "type.googleapis.com/google.protobuf.Empty":
            googles = googles | {"value": {}}
        if ours.keys() != googles.keys():
            return f": only one has {ours.keys() ^ googles.keys()}"
        found = ((key, difference(ours[key], googles[key])) for key in ours)
        return next((f".{key}{place}" for key, place in found if place), None)
    is_same = ours == googles or (type(ours) is int and str(ours) == googles) or is_same_float(ours, googles)
    return None if is_same else f": {ours!r} should be {googles!r}"


def is_same_float(ours: Any, googles: Any) -> bool:
    """Whether both are short texts for the same 32-bit number. There can be several."""
    both = (ours, googles)
    is_short = all(isinstance(one, float) and abs(one) < 3.4e38 and float(f"{one:.9g}") == one for one in both)
    return is_short and struct.pack("<f", ours) == struct.pack("<f", googles)
