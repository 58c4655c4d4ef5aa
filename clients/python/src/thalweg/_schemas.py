"""Keys and values that name a schema of the registry, in the form of Confluent's serializers."""

import base64
import json
import uuid
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal, NamedTuple, cast
from urllib.parse import urljoin

from google.protobuf.descriptor import Descriptor, FileDescriptor
from google.protobuf.message import Message

from . import _formats, _keys
from ._connection import Connection
from ._errors import Error, InvalidRecord, log
from ._records import Record
from .v1 import schema_pb2 as pb

_CACHE_ENTRIES = 1_000
# The registry knows the Protobuf files in these folders.
_KNOWN_FILES = ("google/protobuf/", "google/type/", "confluent/")
_FORMATS = {"avro": pb.SCHEMA_FORMAT_AVRO, "json": pb.SCHEMA_FORMAT_JSON}


class SchemaReference(NamedTuple):
    """A registered schema that another one uses."""

    name: str
    """Avro's full name, or the address in a `$ref`."""
    subject: str
    version: int = -1
    """-1 is the latest one."""


@dataclass(frozen=True)
class Schema:
    """An Avro schema or a JSON Schema, for `Client.encode` and `Client.decode`."""

    format: Literal["avro", "json"]
    text: str
    references: tuple[SchemaReference, ...] = ()

    def __post_init__(self) -> None:
        if self.format not in _FORMATS or not isinstance(self.text, str):
            raise ValueError('a schema needs the format "avro" or "json", and its text as a str')
        object.__setattr__(self, "references", tuple(SchemaReference(*one) for one in self.references))


class Reading(NamedTuple):
    """The id or the GUID of a writer's schema, and the reader's own schema."""

    writer: int | bytes
    reader: Schema | None


Key = tuple[str, Schema | Descriptor | None, bool] | Reading
"""A key of the cache. For writing, it is a subject, a schema, and whether it encodes the keys of records."""
Convert = Callable[..., Any]
Step = tuple[Key, tuple[Any, ...]]
"""The key of a function that encodes or decodes, and its arguments."""
VersionOf = Callable[[str, pb.Schema], pb.SchemaVersion]
"""A function that registers or finds a schema in a subject."""


def encoding(subject: str, value: object, schema: Schema | None, is_key: bool) -> Step | None:
    """Returns the step that encodes a key or a value, or None for null."""
    if value is None:
        return None
    own = cast(Descriptor, value.DESCRIPTOR) if isinstance(value, Message) else None
    return (subject, schema or own, is_key or subject.endswith("-key")), (value,)


def decoding(record: Record, kind: type[Message] | Schema | None, is_key: bool) -> Step | None:
    """Returns the step that decodes a key or a value, or None for null."""
    reader, message = (kind, None) if isinstance(kind, Schema) else (None, kind)
    if reader and reader.format != "avro":
        raise Error("INVALID_REQUEST", "a reader's schema must be Avro")
    part, data = ("key", record.key) if is_key else ("value", record.value)
    if data is None:
        return None
    header = record.header(f"__{part}_schema_id")
    source = header or data
    size = {b"\0": 5, b"\1": 17}.get(source[:1])
    if not size or len(source) < size:
        raise InvalidRecord("INVALID_RECORD", f"the {part} names no schema")
    writer = int.from_bytes(source[1:5], "big") if size == 5 else source[1:17]
    return Reading(writer, reader), (source[size:] + data if header else data[size:], message)


def _would_move_keys(subject: str) -> Error:
    return Error(
        "INVALID_REQUEST",
        f"the schema is not version 1 of subject {subject}, and each version puts a key into another partition; "
        "encode with the schema of the topic's keys and the subject TOPIC-key, where that schema has the same id",
    )


def _log_warnings(subject: str, warnings: Iterable[str]) -> None:
    for warning in warnings:
        log.warning("schema of subject %s: %s", subject, warning)


def _as_message(schema: Schema) -> pb.Schema:
    used = [pb.SchemaReference(**one._asdict()) for one in schema.references]
    return pb.Schema(format=_FORMATS[schema.format], text=schema.text, references=used)


@contextmanager
def _as_invalid_schema() -> Iterator[None]:
    try:
        yield
    except Error:
        raise
    except Exception as cause:
        raise Error("INVALID_SCHEMA", f"this client cannot use the schema: {cause!r}") from cause


def _refusing(convert: Convert, schema_id: int) -> Convert:
    """Turns the many exceptions of the formats' packages into one."""

    def checked(*arguments: object) -> Any:
        try:
            return convert(*arguments)
        except Error:
            raise
        except Exception as cause:
            text = f"the data does not fit schema {schema_id}: {str(cause) or repr(cause)}"
            raise InvalidRecord("INVALID_RECORD", text[:1000]) from cause

    return checked


class Schemas:
    """Registers and reads schemas, and keeps the functions that encode and decode with them."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        # Each of its operations is atomic, so threads and forks need no lock.
        self.cache: OrderedDict[Key, Convert] = OrderedDict()

    def run(self, step: Step | None) -> Any:
        """Encodes or decodes."""
        return step and (self.cache.get(step[0]) or self.load(step[0]))(*step[1])

    def load(self, key: Key) -> Convert:
        """Asks the registry, and adds the function to the cache. The oldest entry makes room."""
        with _as_invalid_schema():
            convert = self.cache[key] = self._decoder(*key) if isinstance(key, Reading) else self._encoder(*key)
        if len(self.cache) > _CACHE_ENTRIES:
            self.cache.popitem(last=False)
        return convert

    def _encoder(self, subject: str, schema: Schema | Descriptor | None, is_key: bool) -> Convert:
        # The registry guards only the subjects that end in `-key`.
        needs_first = is_key and not subject.endswith("-key")
        version_of: VersionOf = self._register
        if needs_first and schema and self._has_versions(subject):
            version_of = partial(self._find_for_key, subject)
        if schema is None:
            version = self._version(pb.GetSchemaVersionRequest(subject=subject))
        elif isinstance(schema, Schema):
            version = version_of(subject, _as_message(schema))
        else:
            version = self._file_version(subject, schema.file, version_of, {})
        if needs_first and version.version > 1:
            raise _would_move_keys(subject)
        prefix, stored = b"\0" + version.id.to_bytes(4, "big"), version.schema
        encode: _formats.Encode = lambda message: message.SerializeToString(deterministic=True)
        as_key: Callable[[bytes], bytes] = lambda payload: payload
        if stored.format == pb.SCHEMA_FORMAT_JSON:
            encode = _formats.json_encoder(stored.text, self._references(stored, set()))
            if is_key:
                as_key = _keys.json_keys(stored.text)
        elif stored.format != pb.SCHEMA_FORMAT_PROTOBUF:
            encode = _formats.avro(stored.text, self._references(stored, set()), has_keys=is_key)[0]
        elif schema is None or isinstance(schema, Schema):
            raise Error("INVALID_REQUEST", f"subject {subject} has Protobuf, so the value must be a message")
        else:
            prefix += _formats.message_indexes(schema.file.serialized_pb)[schema.full_name][0]
            if is_key:
                as_key = partial(_keys.protobuf_key, kind=schema)
        return _refusing(lambda value: prefix + as_key(encode(value)), version.id)

    def _decoder(self, key: int | bytes, reader: Schema | None) -> Convert:
        request = pb.GetSchemaRequest(as_descriptor=True)
        if isinstance(key, bytes):
            request.guid = str(uuid.UUID(bytes=key))
        elif key >> 31:
            raise Error("UNKNOWN_SCHEMA", f"there is no schema {key}")
        else:
            request.id = key
        found = self._connection.call("SchemaService/GetSchema", request, pb.GetSchemaResponse)
        stored, indexes = found.schema, {}
        plain: _formats.Decode | None = None
        if reader:
            plain = self._resolution(found.id, stored, _as_message(reader))
        elif stored.format == pb.SCHEMA_FORMAT_PROTOBUF:
            indexes = _formats.message_indexes(base64.b64decode(stored.text))
        elif stored.format == pb.SCHEMA_FORMAT_JSON:
            plain = json.loads
        else:
            plain = _formats.avro(stored.text, self._references(stored, set()))[1]

        def decode(data: bytes, kind: type[Message] | None) -> object:
            if kind is None:
                if not plain:
                    raise Error("INVALID_REQUEST", "the data is Protobuf, so decode needs the class of its message")
                return plain(data)
            return _formats.read_message(data, indexes, kind)

        return _refusing(decode, found.id)

    def _resolution(self, schema_id: int, writer: pb.Schema, reader: pb.Schema) -> _formats.Decode:
        if writer.format in (pb.SCHEMA_FORMAT_PROTOBUF, pb.SCHEMA_FORMAT_JSON):
            raise InvalidRecord("INVALID_RECORD", f"schema {schema_id} is not Avro, but the reader's schema is")
        return _formats.avro_resolution(*((one.text, self._references(one, set())) for one in (writer, reader)))

    def _version(self, request: pb.GetSchemaVersionRequest) -> pb.SchemaVersion:
        return self._connection.call("SchemaService/GetSchemaVersion", request, pb.GetSchemaVersionResponse).version

    def _register(self, subject: str, schema: pb.Schema) -> pb.SchemaVersion:
        request = pb.RegisterSchemaRequest(subject=subject, schema=schema)
        answer = self._connection.call("SchemaService/RegisterSchema", request, pb.RegisterSchemaResponse)
        _log_warnings(subject, answer.warnings)
        return answer.version

    def _has_versions(self, subject: str) -> bool:
        """Soft-deleted versions count, because they keep their numbers."""
        try:
            self._version(pb.GetSchemaVersionRequest(subject=subject, include_deleted=True))
        except Error as error:
            if error.code == "UNKNOWN_SUBJECT":
                return False
            raise
        return True

    def _find_for_key(self, key_subject: str, subject: str, schema: pb.Schema) -> pb.SchemaVersion:
        """Finds a key's schema or one of its imports. It registers nothing, so a refusal changes nothing."""
        request = pb.FindSchemaRequest(subject=subject, schema=schema)
        try:
            answer = self._connection.call("SchemaService/FindSchema", request, pb.FindSchemaResponse)
        except Error as error:
            if error.code in ("UNKNOWN_SUBJECT", "UNKNOWN_SCHEMA"):
                raise _would_move_keys(key_subject) from None
            raise
        _log_warnings(subject, answer.warnings)
        return answer.version

    def _file_version(
        self, subject: str, file: FileDescriptor, version_of: VersionOf, versions: dict[str, int]
    ) -> pb.SchemaVersion:
        """Registers or finds the imports first, each with its path as the subject."""
        imports = {one.name: one for one in file.dependencies if not one.name.startswith(_KNOWN_FILES)}
        for name, one in imports.items():
            versions[name] = versions.get(name) or self._file_version(name, one, version_of, versions).version
        used = [pb.SchemaReference(name=name, subject=name, version=versions[name]) for name in imports]
        text = base64.b64encode(file.serialized_pb).decode()
        return version_of(subject, pb.Schema(format=pb.SCHEMA_FORMAT_PROTOBUF, text=text, references=used))

    def _references(self, schema: pb.Schema, seen: set[str], address: str = "") -> _formats.References:
        """A name in JSON Schema is relative to the schema that has the reference."""
        if schema.format == pb.SCHEMA_FORMAT_JSON and isinstance(parsed := json.loads(schema.text), dict):
            address = urljoin(address, parsed.get("$id", ""))
        for one in schema.references:
            if (name := urljoin(address, one.name)) not in seen:
                seen.add(name)
                request = pb.GetSchemaVersionRequest(subject=one.subject, version=one.version, include_deleted=True)
                used = self._version(request).schema
                yield from self._references(used, seen, name if used.format == pb.SCHEMA_FORMAT_JSON else "")
                yield name, used.text
