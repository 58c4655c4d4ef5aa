"""The payloads of Avro, JSON and Protobuf. The optional packages are imported at their first use."""

import json
import math
import re
from collections.abc import Callable, Iterable, Iterator
from fractions import Fraction
from importlib import import_module
from typing import Any

from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.message import Message
from google.protobuf.unknown_fields import UnknownFieldSet

from ._avro import AvroCodec
from ._avro_resolution import Resolution
from ._errors import Error, log

Encode = Callable[[Any], bytes]
Decode = Callable[[bytes], Any]
References = Iterable[tuple[str, str]]
"""The names and texts of the schemas that a schema uses. Each comes after those that it uses."""

# The check of a $ref can go on with the plain validator of another draft.
_KEYWORDS_WITH_PATTERNS = {"pattern", "patternProperties", "additionalProperties", "unevaluatedProperties", "$ref"}


def avro(text: str, references: References, *, has_keys: bool = False) -> tuple[Encode, Decode]:
    """Returns the functions that write and read the values of an Avro schema."""
    codec = _avro_codec(text, references, has_keys)
    return codec.encode, codec.decode


def avro_resolution(writer: tuple[str, References], reader: tuple[str, References]) -> Decode:
    """Returns the function that reads the payloads of one Avro schema as values of another."""
    return Resolution(_fastavro(), _avro_codec(*writer), _avro_codec(*reader)).decode


def _avro_codec(text: str, references: References, has_keys: bool = False) -> AvroCodec:
    return AvroCodec(_fastavro(), text, (used for _, used in references), has_keys)


def _fastavro() -> Any:
    try:
        return import_module("fastavro")
    except ImportError as cause:
        raise Error("UNSUPPORTED", "Avro needs the package fastavro; install thalweg[avro]") from cause


def json_encoder(text: str, references: References) -> Encode:
    """Returns the function that writes JSON. It checks each value if the package jsonschema is installed."""
    try:
        referencing, drafts, jsonschema = map(import_module, ("referencing", "referencing.jsonschema", "jsonschema"))
    except ImportError:
        return _to_json
    schema = json.loads(text)
    # With a registry of its own, the validator fetches no $ref.
    registry = referencing.Registry()
    for name, used in references:
        registry = registry.with_resource(name, referencing.Resource.from_contents(json.loads(used), drafts.DRAFT7))
    # pydantic writes 2020-12 without saying so. Draft 7 would misread its tuples.
    default = jsonschema.Draft202012Validator if '"prefixItems"' in text else jsonschema.Draft7Validator
    draft = jsonschema.validators.validator_for(schema, default)
    keywords = draft.VALIDATORS.keys() & _KEYWORDS_WITH_PATTERNS
    checks = {name: _tolerant(draft.VALIDATORS[name]) for name in keywords}

    def multiple_of(validator: Any, step: float, value: object, _schema: object) -> Iterator[Exception]:
        # In binary, 19.99 is no multiple of 0.01.
        if validator.is_type(value, "number") and Fraction(str(value)) % Fraction(str(step)):
            yield jsonschema.ValidationError(f"{value} is not a multiple of {step}")

    validator = jsonschema.validators.extend(draft, {**checks, "multipleOf": multiple_of})(schema, registry=registry)

    def encode(value: object) -> bytes:
        payload = _to_json(value)
        if error := next(validator.iter_errors(json.loads(payload)), None):
            raise ValueError(f"{error.json_path}: {error.message}")
        return payload

    return encode


def _tolerant(check: Callable[..., Iterable[Exception]]) -> Callable[..., Iterable[Exception]]:
    """Lets the check of a keyword skip the patterns of JavaScript that Python lacks, with one warning for each."""
    warned: set[object] = set()

    def tolerant(*arguments: object) -> Iterator[Exception]:
        try:
            yield from check(*arguments)
        except re.error as cause:
            if cause.pattern not in warned:
                warned.add(cause.pattern)
                log.warning("the pattern %r of a JSON Schema stays unchecked: %s", cause.pattern, cause)

    return tolerant


def _to_json(value: object) -> bytes:
    _check_json(value, "value")
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode()


def _check_json(value: object, path: str) -> None:
    """Refuses the parts that JSON cannot hold, with their path. `json.dumps` would turn other keys into texts."""
    if isinstance(value, dict):
        for key, item in value.items():
            if not isinstance(key, str):
                raise TypeError(f"{path} has the key {key!r}, which JSON cannot hold; use a str")
            _check_json(item, f"{path}.{key}")
    elif isinstance(value, list | tuple):
        for index, item in enumerate(value):
            _check_json(item, f"{path}.{index}")
    elif isinstance(value, float):
        if not math.isfinite(value):
            raise ValueError(f"{path} is {value}, which JSON cannot hold")
    elif not isinstance(value, str | int | None):
        raise TypeError(f"{path} has the type {type(value).__name__}, which JSON cannot hold; convert it first")


def message_indexes(descriptor: bytes) -> dict[str, list[bytes]]:
    """Returns the encoded indexes that can name each message of a file. A writer uses the first ones.

    Some of Confluent's serializers count the entry types of maps, and some do not.
    """

    def walk(messages: Iterable[DescriptorProto], scope: str, path: list[int]) -> Iterator[tuple[str, list[int]]]:
        for index, message in enumerate(one for one in messages if counts_maps or not one.options.map_entry):
            if not message.options.map_entry:
                yield scope + message.name, [*path, index]
            yield from walk(message.nested_type, f"{scope}{message.name}.", [*path, index])

    file = FileDescriptorProto.FromString(descriptor)
    found: dict[str, list[bytes]] = {}
    for counts_maps in (True, False):
        for name, path in walk(file.message_type, f"{file.package}.".lstrip("."), []):
            forms = found.setdefault(name, [b"\0"] if path == [0] else [])
            forms.append(b"".join(encode_varint(2 * number) for number in (len(path), *path)))
    return found


def read_message(data: bytes, indexes: dict[str, list[bytes]], kind: type[Message]) -> Message:
    """Parses indexes and a payload. Data without indexes is the first message, unless it looks like another one."""
    name = kind.DESCRIPTOR.full_name
    forms = indexes.get(name, [])
    for form in forms:
        if data.startswith(form):
            message = kind.FromString(data[len(form) :])
            # After a map, the same indexes can name another message. Then the data must fit.
            is_shared = form != forms[0] and any(form == other[0] for other in indexes.values())
            if not is_shared or not UnknownFieldSet(message):
                return message
    # No field has the number 0, so the first byte of a message is at least 8.
    may_be_bare = not data or data[0] >= 8
    if may_be_bare and b"\0" in forms and not any(data.startswith(tuple(other)) for other in indexes.values()):
        message = kind.FromString(data)
        if len(indexes) == 1 or not UnknownFieldSet(message):
            return message
    raise ValueError(f"it is no message {name}")


def encode_varint(number: int) -> bytes:
    """Returns Protobuf's encoding of a number that is not negative."""
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + encode_varint(number >> 7)
