from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class MirrorState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    MIRROR_STATE_UNSPECIFIED: _ClassVar[MirrorState]
    MIRROR_STATE_MIRRORING: _ClassVar[MirrorState]
    MIRROR_STATE_PAUSED: _ClassVar[MirrorState]
    MIRROR_STATE_FAILED: _ClassVar[MirrorState]
    MIRROR_STATE_PROMOTING: _ClassVar[MirrorState]
    MIRROR_STATE_PROMOTED: _ClassVar[MirrorState]
MIRROR_STATE_UNSPECIFIED: MirrorState
MIRROR_STATE_MIRRORING: MirrorState
MIRROR_STATE_PAUSED: MirrorState
MIRROR_STATE_FAILED: MirrorState
MIRROR_STATE_PROMOTING: MirrorState
MIRROR_STATE_PROMOTED: MirrorState

class MirrorSource(_message.Message):
    __slots__ = ("bootstrap", "tls", "ca", "certificate", "key", "sasl_mechanism", "user", "password")
    BOOTSTRAP_FIELD_NUMBER: _ClassVar[int]
    TLS_FIELD_NUMBER: _ClassVar[int]
    CA_FIELD_NUMBER: _ClassVar[int]
    CERTIFICATE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    SASL_MECHANISM_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    bootstrap: _containers.RepeatedScalarFieldContainer[str]
    tls: bool
    ca: bytes
    certificate: bytes
    key: bytes
    sasl_mechanism: str
    user: str
    password: str
    def __init__(self, bootstrap: _Optional[_Iterable[str]] = ..., tls: _Optional[bool] = ..., ca: _Optional[bytes] = ..., certificate: _Optional[bytes] = ..., key: _Optional[bytes] = ..., sasl_mechanism: _Optional[str] = ..., user: _Optional[str] = ..., password: _Optional[str] = ...) -> None: ...

class MirrorSettings(_message.Message):
    __slots__ = ("topics", "excluded_topics", "groups", "without_schemas", "schemas_topic", "with_access_rules", "max_bytes_per_second", "replication_factor", "configs")
    class ConfigsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    EXCLUDED_TOPICS_FIELD_NUMBER: _ClassVar[int]
    GROUPS_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_SCHEMAS_FIELD_NUMBER: _ClassVar[int]
    SCHEMAS_TOPIC_FIELD_NUMBER: _ClassVar[int]
    WITH_ACCESS_RULES_FIELD_NUMBER: _ClassVar[int]
    MAX_BYTES_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    CONFIGS_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    excluded_topics: _containers.RepeatedScalarFieldContainer[str]
    groups: _containers.RepeatedScalarFieldContainer[str]
    without_schemas: bool
    schemas_topic: str
    with_access_rules: bool
    max_bytes_per_second: int
    replication_factor: int
    configs: _containers.ScalarMap[str, str]
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., excluded_topics: _Optional[_Iterable[str]] = ..., groups: _Optional[_Iterable[str]] = ..., without_schemas: _Optional[bool] = ..., schemas_topic: _Optional[str] = ..., with_access_rules: _Optional[bool] = ..., max_bytes_per_second: _Optional[int] = ..., replication_factor: _Optional[int] = ..., configs: _Optional[_Mapping[str, str]] = ...) -> None: ...

class CreateMirrorRequest(_message.Message):
    __slots__ = ("name", "source", "settings", "failback")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    FAILBACK_FIELD_NUMBER: _ClassVar[int]
    name: str
    source: MirrorSource
    settings: MirrorSettings
    failback: bool
    def __init__(self, name: _Optional[str] = ..., source: _Optional[_Union[MirrorSource, _Mapping]] = ..., settings: _Optional[_Union[MirrorSettings, _Mapping]] = ..., failback: _Optional[bool] = ...) -> None: ...

class CreateMirrorResponse(_message.Message):
    __slots__ = ("source_cluster_id", "topic_count")
    SOURCE_CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    TOPIC_COUNT_FIELD_NUMBER: _ClassVar[int]
    source_cluster_id: str
    topic_count: int
    def __init__(self, source_cluster_id: _Optional[str] = ..., topic_count: _Optional[int] = ...) -> None: ...

class AlterMirrorRequest(_message.Message):
    __slots__ = ("name", "source", "settings", "paused", "clear_warnings")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    CLEAR_WARNINGS_FIELD_NUMBER: _ClassVar[int]
    name: str
    source: MirrorSource
    settings: MirrorSettings
    paused: bool
    clear_warnings: bool
    def __init__(self, name: _Optional[str] = ..., source: _Optional[_Union[MirrorSource, _Mapping]] = ..., settings: _Optional[_Union[MirrorSettings, _Mapping]] = ..., paused: _Optional[bool] = ..., clear_warnings: _Optional[bool] = ...) -> None: ...

class AlterMirrorResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeMirrorsRequest(_message.Message):
    __slots__ = ("name",)
    NAME_FIELD_NUMBER: _ClassVar[int]
    name: str
    def __init__(self, name: _Optional[str] = ...) -> None: ...

class DescribeMirrorsResponse(_message.Message):
    __slots__ = ("mirrors",)
    MIRRORS_FIELD_NUMBER: _ClassVar[int]
    mirrors: _containers.RepeatedCompositeFieldContainer[MirrorDescription]
    def __init__(self, mirrors: _Optional[_Iterable[_Union[MirrorDescription, _Mapping]]] = ...) -> None: ...

class MirrorDescription(_message.Message):
    __slots__ = ("name", "state", "bootstrap", "source_cluster_id", "settings", "topics", "offsets_age_ms", "problems", "notes")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    BOOTSTRAP_FIELD_NUMBER: _ClassVar[int]
    SOURCE_CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    SETTINGS_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    OFFSETS_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    PROBLEMS_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: MirrorState
    bootstrap: _containers.RepeatedScalarFieldContainer[str]
    source_cluster_id: str
    settings: MirrorSettings
    topics: _containers.RepeatedCompositeFieldContainer[MirrorTopic]
    offsets_age_ms: int
    problems: _containers.RepeatedScalarFieldContainer[str]
    notes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, name: _Optional[str] = ..., state: _Optional[_Union[MirrorState, str]] = ..., bootstrap: _Optional[_Iterable[str]] = ..., source_cluster_id: _Optional[str] = ..., settings: _Optional[_Union[MirrorSettings, _Mapping]] = ..., topics: _Optional[_Iterable[_Union[MirrorTopic, _Mapping]]] = ..., offsets_age_ms: _Optional[int] = ..., problems: _Optional[_Iterable[str]] = ..., notes: _Optional[_Iterable[str]] = ...) -> None: ...

class MirrorTopic(_message.Message):
    __slots__ = ("name", "state", "partitions", "lag", "lag_ms", "problem", "warnings", "aborted", "is_source_fenced")
    NAME_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    LAG_FIELD_NUMBER: _ClassVar[int]
    LAG_MS_FIELD_NUMBER: _ClassVar[int]
    PROBLEM_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    ABORTED_FIELD_NUMBER: _ClassVar[int]
    IS_SOURCE_FENCED_FIELD_NUMBER: _ClassVar[int]
    name: str
    state: MirrorState
    partitions: int
    lag: int
    lag_ms: int
    problem: str
    warnings: _containers.RepeatedScalarFieldContainer[str]
    aborted: _containers.RepeatedCompositeFieldContainer[AbortedMirrorTransaction]
    is_source_fenced: bool
    def __init__(self, name: _Optional[str] = ..., state: _Optional[_Union[MirrorState, str]] = ..., partitions: _Optional[int] = ..., lag: _Optional[int] = ..., lag_ms: _Optional[int] = ..., problem: _Optional[str] = ..., warnings: _Optional[_Iterable[str]] = ..., aborted: _Optional[_Iterable[_Union[AbortedMirrorTransaction, _Mapping]]] = ..., is_source_fenced: _Optional[bool] = ...) -> None: ...

class AbortedMirrorTransaction(_message.Message):
    __slots__ = ("partition", "producer_id", "first_offset")
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    PRODUCER_ID_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    partition: int
    producer_id: int
    first_offset: int
    def __init__(self, partition: _Optional[int] = ..., producer_id: _Optional[int] = ..., first_offset: _Optional[int] = ...) -> None: ...

class PromoteMirrorRequest(_message.Message):
    __slots__ = ("name", "topics", "force", "dry_run")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    name: str
    topics: _containers.RepeatedScalarFieldContainer[str]
    force: bool
    dry_run: bool
    def __init__(self, name: _Optional[str] = ..., topics: _Optional[_Iterable[str]] = ..., force: _Optional[bool] = ..., dry_run: _Optional[bool] = ...) -> None: ...

class PromoteMirrorResponse(_message.Message):
    __slots__ = ("topics", "waiting_for", "notes", "group_count")
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    WAITING_FOR_FIELD_NUMBER: _ClassVar[int]
    NOTES_FIELD_NUMBER: _ClassVar[int]
    GROUP_COUNT_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedCompositeFieldContainer[MirrorTopic]
    waiting_for: str
    notes: _containers.RepeatedScalarFieldContainer[str]
    group_count: int
    def __init__(self, topics: _Optional[_Iterable[_Union[MirrorTopic, _Mapping]]] = ..., waiting_for: _Optional[str] = ..., notes: _Optional[_Iterable[str]] = ..., group_count: _Optional[int] = ...) -> None: ...

class RecopyMirrorTopicRequest(_message.Message):
    __slots__ = ("name", "topic")
    NAME_FIELD_NUMBER: _ClassVar[int]
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    name: str
    topic: str
    def __init__(self, name: _Optional[str] = ..., topic: _Optional[str] = ...) -> None: ...

class RecopyMirrorTopicResponse(_message.Message):
    __slots__ = ("topic_id",)
    TOPIC_ID_FIELD_NUMBER: _ClassVar[int]
    topic_id: bytes
    def __init__(self, topic_id: _Optional[bytes] = ...) -> None: ...

class DeleteMirrorRequest(_message.Message):
    __slots__ = ("name", "force")
    NAME_FIELD_NUMBER: _ClassVar[int]
    FORCE_FIELD_NUMBER: _ClassVar[int]
    name: str
    force: bool
    def __init__(self, name: _Optional[str] = ..., force: _Optional[bool] = ...) -> None: ...

class DeleteMirrorResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...
