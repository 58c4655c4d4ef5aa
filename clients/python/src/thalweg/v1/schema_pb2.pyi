from thalweg.v1 import common_pb2 as _common_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class SchemaFormat(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SCHEMA_FORMAT_UNSPECIFIED: _ClassVar[SchemaFormat]
    SCHEMA_FORMAT_AVRO: _ClassVar[SchemaFormat]
    SCHEMA_FORMAT_PROTOBUF: _ClassVar[SchemaFormat]
    SCHEMA_FORMAT_JSON: _ClassVar[SchemaFormat]

class Compatibility(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    COMPATIBILITY_UNSPECIFIED: _ClassVar[Compatibility]
    COMPATIBILITY_NONE: _ClassVar[Compatibility]
    COMPATIBILITY_BACKWARD: _ClassVar[Compatibility]
    COMPATIBILITY_BACKWARD_TRANSITIVE: _ClassVar[Compatibility]
    COMPATIBILITY_FORWARD: _ClassVar[Compatibility]
    COMPATIBILITY_FORWARD_TRANSITIVE: _ClassVar[Compatibility]
    COMPATIBILITY_FULL: _ClassVar[Compatibility]
    COMPATIBILITY_FULL_TRANSITIVE: _ClassVar[Compatibility]

class SubjectMode(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SUBJECT_MODE_UNSPECIFIED: _ClassVar[SubjectMode]
    SUBJECT_MODE_READWRITE: _ClassVar[SubjectMode]
    SUBJECT_MODE_READONLY: _ClassVar[SubjectMode]
    SUBJECT_MODE_READONLY_OVERRIDE: _ClassVar[SubjectMode]
    SUBJECT_MODE_IMPORT: _ClassVar[SubjectMode]
SCHEMA_FORMAT_UNSPECIFIED: SchemaFormat
SCHEMA_FORMAT_AVRO: SchemaFormat
SCHEMA_FORMAT_PROTOBUF: SchemaFormat
SCHEMA_FORMAT_JSON: SchemaFormat
COMPATIBILITY_UNSPECIFIED: Compatibility
COMPATIBILITY_NONE: Compatibility
COMPATIBILITY_BACKWARD: Compatibility
COMPATIBILITY_BACKWARD_TRANSITIVE: Compatibility
COMPATIBILITY_FORWARD: Compatibility
COMPATIBILITY_FORWARD_TRANSITIVE: Compatibility
COMPATIBILITY_FULL: Compatibility
COMPATIBILITY_FULL_TRANSITIVE: Compatibility
SUBJECT_MODE_UNSPECIFIED: SubjectMode
SUBJECT_MODE_READWRITE: SubjectMode
SUBJECT_MODE_READONLY: SubjectMode
SUBJECT_MODE_READONLY_OVERRIDE: SubjectMode
SUBJECT_MODE_IMPORT: SubjectMode

class Schema(_message.Message):
    __slots__ = ("format", "text", "references", "metadata", "rule_set")
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    REFERENCES_FIELD_NUMBER: _ClassVar[int]
    METADATA_FIELD_NUMBER: _ClassVar[int]
    RULE_SET_FIELD_NUMBER: _ClassVar[int]
    format: SchemaFormat
    text: str
    references: _containers.RepeatedCompositeFieldContainer[SchemaReference]
    metadata: str
    rule_set: str
    def __init__(self, format: _Optional[_Union[SchemaFormat, str]] = ..., text: _Optional[str] = ..., references: _Optional[_Iterable[_Union[SchemaReference, _Mapping]]] = ..., metadata: _Optional[str] = ..., rule_set: _Optional[str] = ...) -> None: ...

class SchemaReference(_message.Message):
    __slots__ = ("name", "subject", "version")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    name: str
    subject: str
    version: int
    def __init__(self, name: _Optional[str] = ..., subject: _Optional[str] = ..., version: _Optional[int] = ...) -> None: ...

class SchemaVersion(_message.Message):
    __slots__ = ("subject", "version", "id", "guid", "schema", "is_deleted")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    GUID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    IS_DELETED_FIELD_NUMBER: _ClassVar[int]
    subject: str
    version: int
    id: int
    guid: str
    schema: Schema
    is_deleted: bool
    def __init__(self, subject: _Optional[str] = ..., version: _Optional[int] = ..., id: _Optional[int] = ..., guid: _Optional[str] = ..., schema: _Optional[_Union[Schema, _Mapping]] = ..., is_deleted: _Optional[bool] = ...) -> None: ...

class SubjectSettings(_message.Message):
    __slots__ = ("compatibility", "normalize", "mode")
    COMPATIBILITY_FIELD_NUMBER: _ClassVar[int]
    NORMALIZE_FIELD_NUMBER: _ClassVar[int]
    MODE_FIELD_NUMBER: _ClassVar[int]
    compatibility: Compatibility
    normalize: bool
    mode: SubjectMode
    def __init__(self, compatibility: _Optional[_Union[Compatibility, str]] = ..., normalize: _Optional[bool] = ..., mode: _Optional[_Union[SubjectMode, str]] = ...) -> None: ...

class RegisterSchemaRequest(_message.Message):
    __slots__ = ("subject", "schema", "normalize", "id", "version", "guid")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    NORMALIZE_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    GUID_FIELD_NUMBER: _ClassVar[int]
    subject: str
    schema: Schema
    normalize: bool
    id: int
    version: int
    guid: str
    def __init__(self, subject: _Optional[str] = ..., schema: _Optional[_Union[Schema, _Mapping]] = ..., normalize: _Optional[bool] = ..., id: _Optional[int] = ..., version: _Optional[int] = ..., guid: _Optional[str] = ...) -> None: ...

class RegisterSchemaResponse(_message.Message):
    __slots__ = ("version", "is_new", "warnings")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    IS_NEW_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    version: SchemaVersion
    is_new: bool
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, version: _Optional[_Union[SchemaVersion, _Mapping]] = ..., is_new: _Optional[bool] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class FindSchemaRequest(_message.Message):
    __slots__ = ("subject", "schema", "include_deleted", "as_descriptor")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_DELETED_FIELD_NUMBER: _ClassVar[int]
    AS_DESCRIPTOR_FIELD_NUMBER: _ClassVar[int]
    subject: str
    schema: Schema
    include_deleted: bool
    as_descriptor: bool
    def __init__(self, subject: _Optional[str] = ..., schema: _Optional[_Union[Schema, _Mapping]] = ..., include_deleted: _Optional[bool] = ..., as_descriptor: _Optional[bool] = ...) -> None: ...

class FindSchemaResponse(_message.Message):
    __slots__ = ("version", "warnings")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    version: SchemaVersion
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, version: _Optional[_Union[SchemaVersion, _Mapping]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class CheckSchemaRequest(_message.Message):
    __slots__ = ("subject", "schema", "version", "imports")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    IMPORTS_FIELD_NUMBER: _ClassVar[int]
    subject: str
    schema: Schema
    version: int
    imports: _containers.RepeatedCompositeFieldContainer[SchemaImport]
    def __init__(self, subject: _Optional[str] = ..., schema: _Optional[_Union[Schema, _Mapping]] = ..., version: _Optional[int] = ..., imports: _Optional[_Iterable[_Union[SchemaImport, _Mapping]]] = ...) -> None: ...

class SchemaImport(_message.Message):
    __slots__ = ("subject", "schema")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    subject: str
    schema: Schema
    def __init__(self, subject: _Optional[str] = ..., schema: _Optional[_Union[Schema, _Mapping]] = ...) -> None: ...

class CheckSchemaResponse(_message.Message):
    __slots__ = ("problems", "warnings")
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    problems: _containers.RepeatedScalarFieldContainer[str]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, problems: _Optional[_Iterable[str]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class GetSchemaRequest(_message.Message):
    __slots__ = ("id", "guid", "as_descriptor")
    ID_FIELD_NUMBER: _ClassVar[int]
    GUID_FIELD_NUMBER: _ClassVar[int]
    AS_DESCRIPTOR_FIELD_NUMBER: _ClassVar[int]
    id: int
    guid: str
    as_descriptor: bool
    def __init__(self, id: _Optional[int] = ..., guid: _Optional[str] = ..., as_descriptor: _Optional[bool] = ...) -> None: ...

class GetSchemaResponse(_message.Message):
    __slots__ = ("id", "guid", "schema")
    ID_FIELD_NUMBER: _ClassVar[int]
    GUID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_FIELD_NUMBER: _ClassVar[int]
    id: int
    guid: str
    schema: Schema
    def __init__(self, id: _Optional[int] = ..., guid: _Optional[str] = ..., schema: _Optional[_Union[Schema, _Mapping]] = ...) -> None: ...

class GetSchemaVersionRequest(_message.Message):
    __slots__ = ("subject", "version", "include_deleted", "as_descriptor", "with_referenced_by")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_DELETED_FIELD_NUMBER: _ClassVar[int]
    AS_DESCRIPTOR_FIELD_NUMBER: _ClassVar[int]
    WITH_REFERENCED_BY_FIELD_NUMBER: _ClassVar[int]
    subject: str
    version: int
    include_deleted: bool
    as_descriptor: bool
    with_referenced_by: bool
    def __init__(self, subject: _Optional[str] = ..., version: _Optional[int] = ..., include_deleted: _Optional[bool] = ..., as_descriptor: _Optional[bool] = ..., with_referenced_by: _Optional[bool] = ...) -> None: ...

class GetSchemaVersionResponse(_message.Message):
    __slots__ = ("version", "referenced_by")
    VERSION_FIELD_NUMBER: _ClassVar[int]
    REFERENCED_BY_FIELD_NUMBER: _ClassVar[int]
    version: SchemaVersion
    referenced_by: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, version: _Optional[_Union[SchemaVersion, _Mapping]] = ..., referenced_by: _Optional[_Iterable[int]] = ...) -> None: ...

class ListSchemaVersionsRequest(_message.Message):
    __slots__ = ("subject", "subject_prefix", "id", "include_deleted", "latest_only", "with_schemas", "after_subject", "after_version")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SUBJECT_PREFIX_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    INCLUDE_DELETED_FIELD_NUMBER: _ClassVar[int]
    LATEST_ONLY_FIELD_NUMBER: _ClassVar[int]
    WITH_SCHEMAS_FIELD_NUMBER: _ClassVar[int]
    AFTER_SUBJECT_FIELD_NUMBER: _ClassVar[int]
    AFTER_VERSION_FIELD_NUMBER: _ClassVar[int]
    subject: str
    subject_prefix: str
    id: int
    include_deleted: bool
    latest_only: bool
    with_schemas: bool
    after_subject: str
    after_version: int
    def __init__(self, subject: _Optional[str] = ..., subject_prefix: _Optional[str] = ..., id: _Optional[int] = ..., include_deleted: _Optional[bool] = ..., latest_only: _Optional[bool] = ..., with_schemas: _Optional[bool] = ..., after_subject: _Optional[str] = ..., after_version: _Optional[int] = ...) -> None: ...

class ListSchemaVersionsResponse(_message.Message):
    __slots__ = ("versions", "has_more")
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    HAS_MORE_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.RepeatedCompositeFieldContainer[SchemaVersion]
    has_more: bool
    def __init__(self, versions: _Optional[_Iterable[_Union[SchemaVersion, _Mapping]]] = ..., has_more: _Optional[bool] = ...) -> None: ...

class DeleteSchemaVersionsRequest(_message.Message):
    __slots__ = ("subject", "version", "permanent")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PERMANENT_FIELD_NUMBER: _ClassVar[int]
    subject: str
    version: int
    permanent: bool
    def __init__(self, subject: _Optional[str] = ..., version: _Optional[int] = ..., permanent: _Optional[bool] = ...) -> None: ...

class DeleteSchemaVersionsResponse(_message.Message):
    __slots__ = ("versions",)
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, versions: _Optional[_Iterable[int]] = ...) -> None: ...

class DescribeSubjectRequest(_message.Message):
    __slots__ = ("subject",)
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    subject: str
    def __init__(self, subject: _Optional[str] = ...) -> None: ...

class DescribeSubjectResponse(_message.Message):
    __slots__ = ("own", "effective")
    OWN_FIELD_NUMBER: _ClassVar[int]
    EFFECTIVE_FIELD_NUMBER: _ClassVar[int]
    own: SubjectSettings
    effective: SubjectSettings
    def __init__(self, own: _Optional[_Union[SubjectSettings, _Mapping]] = ..., effective: _Optional[_Union[SubjectSettings, _Mapping]] = ...) -> None: ...

class ConfigureSubjectRequest(_message.Message):
    __slots__ = ("subject", "set", "unset", "force", "begin_empty")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SET_FIELD_NUMBER: _ClassVar[int]
    UNSET_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    BEGIN_EMPTY_FIELD_NUMBER: _ClassVar[int]
    subject: str
    set: SubjectSettings
    unset: _containers.RepeatedScalarFieldContainer[str]
    force: bool
    begin_empty: bool
    def __init__(self, subject: _Optional[str] = ..., set: _Optional[_Union[SubjectSettings, _Mapping]] = ..., unset: _Optional[_Iterable[str]] = ..., force: _Optional[bool] = ..., begin_empty: _Optional[bool] = ...) -> None: ...

class ConfigureSubjectResponse(_message.Message):
    __slots__ = ("before", "after")
    BEFORE_FIELD_NUMBER: _ClassVar[int]
    AFTER_FIELD_NUMBER: _ClassVar[int]
    before: DescribeSubjectResponse
    after: DescribeSubjectResponse
    def __init__(self, before: _Optional[_Union[DescribeSubjectResponse, _Mapping]] = ..., after: _Optional[_Union[DescribeSubjectResponse, _Mapping]] = ...) -> None: ...

class DecodeRecordsRequest(_message.Message):
    __slots__ = ("records", "iso_times", "key_reader_schema", "value_reader_schema")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    ISO_TIMES_FIELD_NUMBER: _ClassVar[int]
    KEY_READER_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    VALUE_READER_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[_common_pb2.Record]
    iso_times: bool
    key_reader_schema: str
    value_reader_schema: str
    def __init__(self, records: _Optional[_Iterable[_Union[_common_pb2.Record, _Mapping]]] = ..., iso_times: _Optional[bool] = ..., key_reader_schema: _Optional[str] = ..., value_reader_schema: _Optional[str] = ...) -> None: ...

class DecodeRecordsResponse(_message.Message):
    __slots__ = ("records", "iso_times", "used_reader_schemas")
    RECORDS_FIELD_NUMBER: _ClassVar[int]
    ISO_TIMES_FIELD_NUMBER: _ClassVar[int]
    USED_READER_SCHEMAS_FIELD_NUMBER: _ClassVar[int]
    records: _containers.RepeatedCompositeFieldContainer[DecodedRecord]
    iso_times: bool
    used_reader_schemas: bool
    def __init__(self, records: _Optional[_Iterable[_Union[DecodedRecord, _Mapping]]] = ..., iso_times: _Optional[bool] = ..., used_reader_schemas: _Optional[bool] = ...) -> None: ...

class DecodedRecord(_message.Message):
    __slots__ = ("key", "value")
    KEY_FIELD_NUMBER: _ClassVar[int]
    VALUE_FIELD_NUMBER: _ClassVar[int]
    key: DecodedData
    value: DecodedData
    def __init__(self, key: _Optional[_Union[DecodedData, _Mapping]] = ..., value: _Optional[_Union[DecodedData, _Mapping]] = ...) -> None: ...

class DecodedData(_message.Message):
    __slots__ = ("json", "problem", "schema_id", "format", "names_schema", "schema_guid", "message")
    JSON_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_ID_FIELD_NUMBER: _ClassVar[int]
    FORMAT_FIELD_NUMBER: _ClassVar[int]
    NAMES_SCHEMA_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_GUID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    json: str
    problem: str
    schema_id: int
    format: SchemaFormat
    names_schema: bool
    schema_guid: str
    message: str
    def __init__(self, json: _Optional[str] = ..., problem: _Optional[str] = ..., schema_id: _Optional[int] = ..., format: _Optional[_Union[SchemaFormat, str]] = ..., names_schema: _Optional[bool] = ..., schema_guid: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class DataOrigin(_message.Message):
    __slots__ = ("schema_id", "schema_guid", "message")
    SCHEMA_ID_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_GUID_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    schema_id: int
    schema_guid: str
    message: str
    def __init__(self, schema_id: _Optional[int] = ..., schema_guid: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class EncodeValuesRequest(_message.Message):
    __slots__ = ("subject", "version", "message", "json", "origins", "payloads", "for_keys", "avro_base64")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    JSON_FIELD_NUMBER: _ClassVar[int]
    ORIGINS_FIELD_NUMBER: _ClassVar[int]
    PAYLOADS_FIELD_NUMBER: _ClassVar[int]
    FOR_KEYS_FIELD_NUMBER: _ClassVar[int]
    AVRO_BASE64_FIELD_NUMBER: _ClassVar[int]
    subject: str
    version: int
    message: str
    json: _containers.RepeatedScalarFieldContainer[bytes]
    origins: _containers.RepeatedCompositeFieldContainer[DataOrigin]
    payloads: _containers.RepeatedScalarFieldContainer[bytes]
    for_keys: bool
    avro_base64: bool
    def __init__(self, subject: _Optional[str] = ..., version: _Optional[int] = ..., message: _Optional[str] = ..., json: _Optional[_Iterable[bytes]] = ..., origins: _Optional[_Iterable[_Union[DataOrigin, _Mapping]]] = ..., payloads: _Optional[_Iterable[bytes]] = ..., for_keys: _Optional[bool] = ..., avro_base64: _Optional[bool] = ...) -> None: ...

class EncodeValuesResponse(_message.Message):
    __slots__ = ("values", "id", "version", "used_origins")
    VALUES_FIELD_NUMBER: _ClassVar[int]
    ID_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    USED_ORIGINS_FIELD_NUMBER: _ClassVar[int]
    values: _containers.RepeatedScalarFieldContainer[bytes]
    id: int
    version: int
    used_origins: bool
    def __init__(self, values: _Optional[_Iterable[bytes]] = ..., id: _Optional[int] = ..., version: _Optional[int] = ..., used_origins: _Optional[bool] = ...) -> None: ...

class DescribeRegistryRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeRegistryResponse(_message.Message):
    __slots__ = ("bytes", "max_bytes", "highest_id", "subjects", "subjects_without_versions")
    BYTES_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_FIELD_NUMBER: _ClassVar[int]
    HIGHEST_ID_FIELD_NUMBER: _ClassVar[int]
    SUBJECTS_FIELD_NUMBER: _ClassVar[int]
    SUBJECTS_WITHOUT_VERSIONS_FIELD_NUMBER: _ClassVar[int]
    bytes: int
    max_bytes: int
    highest_id: int
    subjects: _containers.RepeatedCompositeFieldContainer[SubjectUsage]
    subjects_without_versions: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, bytes: _Optional[int] = ..., max_bytes: _Optional[int] = ..., highest_id: _Optional[int] = ..., subjects: _Optional[_Iterable[_Union[SubjectUsage, _Mapping]]] = ..., subjects_without_versions: _Optional[_Iterable[str]] = ...) -> None: ...

class SubjectUsage(_message.Message):
    __slots__ = ("subject", "bytes", "version_count")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    VERSION_COUNT_FIELD_NUMBER: _ClassVar[int]
    subject: str
    bytes: int
    version_count: int
    def __init__(self, subject: _Optional[str] = ..., bytes: _Optional[int] = ..., version_count: _Optional[int] = ...) -> None: ...

class ImportSchemasRequest(_message.Message):
    __slots__ = ("versions", "settings", "highest_id", "dry_run")
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    HIGHEST_ID_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.RepeatedCompositeFieldContainer[SchemaVersion]
    settings: _containers.RepeatedCompositeFieldContainer[ImportedSettings]
    highest_id: int
    dry_run: bool
    def __init__(self, versions: _Optional[_Iterable[_Union[SchemaVersion, _Mapping]]] = ..., settings: _Optional[_Iterable[_Union[ImportedSettings, _Mapping]]] = ..., highest_id: _Optional[int] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class ImportedSettings(_message.Message):
    __slots__ = ("subject", "settings")
    SUBJECT_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    subject: str
    settings: SubjectSettings
    def __init__(self, subject: _Optional[str] = ..., settings: _Optional[_Union[SubjectSettings, _Mapping]] = ...) -> None: ...

class ImportSchemasResponse(_message.Message):
    __slots__ = ("versions", "settings", "free_bytes")
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    FREE_BYTES_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.RepeatedCompositeFieldContainer[ImportResult]
    settings: _containers.RepeatedCompositeFieldContainer[ImportResult]
    free_bytes: int
    def __init__(self, versions: _Optional[_Iterable[_Union[ImportResult, _Mapping]]] = ..., settings: _Optional[_Iterable[_Union[ImportResult, _Mapping]]] = ..., free_bytes: _Optional[int] = ...) -> None: ...

class ImportResult(_message.Message):
    __slots__ = ("problem", "warnings", "is_copied", "is_deleted", "added_bytes")
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    IS_COPIED_FIELD_NUMBER: _ClassVar[int]
    IS_DELETED_FIELD_NUMBER: _ClassVar[int]
    ADDED_BYTES_FIELD_NUMBER: _ClassVar[int]
    problem: str
    warnings: _containers.RepeatedScalarFieldContainer[str]
    is_copied: bool
    is_deleted: bool
    added_bytes: int
    def __init__(self, problem: _Optional[str] = ..., warnings: _Optional[_Iterable[str]] = ..., is_copied: _Optional[bool] = ..., is_deleted: _Optional[bool] = ..., added_bytes: _Optional[int] = ...) -> None: ...
