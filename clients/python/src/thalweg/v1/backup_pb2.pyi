from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class BackupRestoreState(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    BACKUP_RESTORE_STATE_UNSPECIFIED: _ClassVar[BackupRestoreState]
    BACKUP_RESTORE_STATE_RUNNING: _ClassVar[BackupRestoreState]
    BACKUP_RESTORE_STATE_FINISHED: _ClassVar[BackupRestoreState]
    BACKUP_RESTORE_STATE_CANCELLED: _ClassVar[BackupRestoreState]
BACKUP_RESTORE_STATE_UNSPECIFIED: BackupRestoreState
BACKUP_RESTORE_STATE_RUNNING: BackupRestoreState
BACKUP_RESTORE_STATE_FINISHED: BackupRestoreState
BACKUP_RESTORE_STATE_CANCELLED: BackupRestoreState

class RestorePoint(_message.Message):
    __slots__ = ("id", "cluster_id", "location", "time_ms", "is_complete", "is_own", "topic_count", "bytes", "missing", "missing_count", "gaps", "gap_count", "error", "losses", "loss_count")
    ID_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    LOCATION_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    IS_COMPLETE_FIELD_NUMBER: _ClassVar[int]
    IS_OWN_FIELD_NUMBER: _ClassVar[int]
    TOPIC_COUNT_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    MISSING_FIELD_NUMBER: _ClassVar[int]
    MISSING_COUNT_FIELD_NUMBER: _ClassVar[int]
    GAPS_FIELD_NUMBER: _ClassVar[int]
    GAP_COUNT_FIELD_NUMBER: _ClassVar[int]
    ERROR_FIELD_NUMBER: _ClassVar[int]
    LOSSES_FIELD_NUMBER: _ClassVar[int]
    LOSS_COUNT_FIELD_NUMBER: _ClassVar[int]
    id: int
    cluster_id: str
    location: str
    time_ms: int
    is_complete: bool
    is_own: bool
    topic_count: int
    bytes: int
    missing: _containers.RepeatedCompositeFieldContainer[MissingPart]
    missing_count: int
    gaps: _containers.RepeatedCompositeFieldContainer[UnsavedRecords]
    gap_count: int
    error: str
    losses: _containers.RepeatedCompositeFieldContainer[LostRecords]
    loss_count: int
    def __init__(self, id: _Optional[int] = ..., cluster_id: _Optional[str] = ..., location: _Optional[str] = ..., time_ms: _Optional[int] = ..., is_complete: _Optional[bool] = ..., is_own: _Optional[bool] = ..., topic_count: _Optional[int] = ..., bytes: _Optional[int] = ..., missing: _Optional[_Iterable[_Union[MissingPart, _Mapping]]] = ..., missing_count: _Optional[int] = ..., gaps: _Optional[_Iterable[_Union[UnsavedRecords, _Mapping]]] = ..., gap_count: _Optional[int] = ..., error: _Optional[str] = ..., losses: _Optional[_Iterable[_Union[LostRecords, _Mapping]]] = ..., loss_count: _Optional[int] = ...) -> None: ...

class LostRecords(_message.Message):
    __slots__ = ("topic", "partition", "first_offset", "next_offset", "point_id")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    POINT_ID_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    first_offset: int
    next_offset: int
    point_id: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., first_offset: _Optional[int] = ..., next_offset: _Optional[int] = ..., point_id: _Optional[int] = ...) -> None: ...

class MissingPart(_message.Message):
    __slots__ = ("name", "reason")
    NAME_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    name: str
    reason: str
    def __init__(self, name: _Optional[str] = ..., reason: _Optional[str] = ...) -> None: ...

class UnsavedRecords(_message.Message):
    __slots__ = ("topic", "partition", "first_offset", "next_offset")
    TOPIC_FIELD_NUMBER: _ClassVar[int]
    PARTITION_FIELD_NUMBER: _ClassVar[int]
    FIRST_OFFSET_FIELD_NUMBER: _ClassVar[int]
    NEXT_OFFSET_FIELD_NUMBER: _ClassVar[int]
    topic: str
    partition: int
    first_offset: int
    next_offset: int
    def __init__(self, topic: _Optional[str] = ..., partition: _Optional[int] = ..., first_offset: _Optional[int] = ..., next_offset: _Optional[int] = ...) -> None: ...

class CreateRestorePointRequest(_message.Message):
    __slots__ = ("ticket", "accept_losses")
    TICKET_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_LOSSES_FIELD_NUMBER: _ClassVar[int]
    ticket: int
    accept_losses: bool
    def __init__(self, ticket: _Optional[int] = ..., accept_losses: _Optional[bool] = ...) -> None: ...

class CreateRestorePointResponse(_message.Message):
    __slots__ = ("point", "ticket", "uploaded_bytes", "pause_us")
    POINT_FIELD_NUMBER: _ClassVar[int]
    TICKET_FIELD_NUMBER: _ClassVar[int]
    UPLOADED_BYTES_FIELD_NUMBER: _ClassVar[int]
    PAUSE_US_FIELD_NUMBER: _ClassVar[int]
    point: RestorePoint
    ticket: int
    uploaded_bytes: int
    pause_us: int
    def __init__(self, point: _Optional[_Union[RestorePoint, _Mapping]] = ..., ticket: _Optional[int] = ..., uploaded_bytes: _Optional[int] = ..., pause_us: _Optional[int] = ...) -> None: ...

class ListRestorePointsRequest(_message.Message):
    __slots__ = ("cluster_id", "time_ms", "limit")
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    LIMIT_FIELD_NUMBER: _ClassVar[int]
    cluster_id: str
    time_ms: int
    limit: int
    def __init__(self, cluster_id: _Optional[str] = ..., time_ms: _Optional[int] = ..., limit: _Optional[int] = ...) -> None: ...

class ListRestorePointsResponse(_message.Message):
    __slots__ = ("points", "total", "locations")
    POINTS_FIELD_NUMBER: _ClassVar[int]
    TOTAL_FIELD_NUMBER: _ClassVar[int]
    LOCATIONS_FIELD_NUMBER: _ClassVar[int]
    points: _containers.RepeatedCompositeFieldContainer[RestorePoint]
    total: int
    locations: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, points: _Optional[_Iterable[_Union[RestorePoint, _Mapping]]] = ..., total: _Optional[int] = ..., locations: _Optional[_Iterable[str]] = ...) -> None: ...

class RestoreBackupRequest(_message.Message):
    __slots__ = ("topics", "new_names", "except_topics", "cluster_id", "point_id", "time_ms", "allow_partial", "replication_factor", "without_access", "without_schemas", "validate_only", "without_groups", "with_access", "allow_open")
    class NewNamesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    NEW_NAMES_FIELD_NUMBER: _ClassVar[int]
    EXCEPT_TOPICS_FIELD_NUMBER: _ClassVar[int]
    CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    POINT_ID_FIELD_NUMBER: _ClassVar[int]
    TIME_MS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_PARTIAL_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_ACCESS_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_SCHEMAS_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    WITHOUT_GROUPS_FIELD_NUMBER: _ClassVar[int]
    WITH_ACCESS_FIELD_NUMBER: _ClassVar[int]
    ALLOW_OPEN_FIELD_NUMBER: _ClassVar[int]
    topics: _containers.RepeatedScalarFieldContainer[str]
    new_names: _containers.ScalarMap[str, str]
    except_topics: _containers.RepeatedScalarFieldContainer[str]
    cluster_id: str
    point_id: int
    time_ms: int
    allow_partial: bool
    replication_factor: int
    without_access: bool
    without_schemas: bool
    validate_only: bool
    without_groups: bool
    with_access: bool
    allow_open: bool
    def __init__(self, topics: _Optional[_Iterable[str]] = ..., new_names: _Optional[_Mapping[str, str]] = ..., except_topics: _Optional[_Iterable[str]] = ..., cluster_id: _Optional[str] = ..., point_id: _Optional[int] = ..., time_ms: _Optional[int] = ..., allow_partial: _Optional[bool] = ..., replication_factor: _Optional[int] = ..., without_access: _Optional[bool] = ..., without_schemas: _Optional[bool] = ..., validate_only: _Optional[bool] = ..., without_groups: _Optional[bool] = ..., with_access: _Optional[bool] = ..., allow_open: _Optional[bool] = ...) -> None: ...

class RestoreBackupResponse(_message.Message):
    __slots__ = ("restore_id", "point", "topics", "topic_count", "warnings", "is_joined")
    RESTORE_ID_FIELD_NUMBER: _ClassVar[int]
    POINT_FIELD_NUMBER: _ClassVar[int]
    TOPICS_FIELD_NUMBER: _ClassVar[int]
    TOPIC_COUNT_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    IS_JOINED_FIELD_NUMBER: _ClassVar[int]
    restore_id: int
    point: RestorePoint
    topics: _containers.RepeatedCompositeFieldContainer[RestoredTopic]
    topic_count: int
    warnings: _containers.RepeatedScalarFieldContainer[str]
    is_joined: bool
    def __init__(self, restore_id: _Optional[int] = ..., point: _Optional[_Union[RestorePoint, _Mapping]] = ..., topics: _Optional[_Iterable[_Union[RestoredTopic, _Mapping]]] = ..., topic_count: _Optional[int] = ..., warnings: _Optional[_Iterable[str]] = ..., is_joined: _Optional[bool] = ...) -> None: ...

class RestoredTopic(_message.Message):
    __slots__ = ("source_name", "name", "partitions", "replication_factor", "bytes", "is_excluded", "source_id")
    SOURCE_NAME_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    REPLICATION_FACTOR_FIELD_NUMBER: _ClassVar[int]
    BYTES_FIELD_NUMBER: _ClassVar[int]
    IS_EXCLUDED_FIELD_NUMBER: _ClassVar[int]
    SOURCE_ID_FIELD_NUMBER: _ClassVar[int]
    source_name: str
    name: str
    partitions: int
    replication_factor: int
    bytes: int
    is_excluded: bool
    source_id: str
    def __init__(self, source_name: _Optional[str] = ..., name: _Optional[str] = ..., partitions: _Optional[int] = ..., replication_factor: _Optional[int] = ..., bytes: _Optional[int] = ..., is_excluded: _Optional[bool] = ..., source_id: _Optional[str] = ...) -> None: ...

class DescribeRestoreRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeRestoreResponse(_message.Message):
    __slots__ = ("restore_id", "state", "done_partitions", "partitions", "done_bytes", "failures", "warnings")
    RESTORE_ID_FIELD_NUMBER: _ClassVar[int]
    STATE_FIELD_NUMBER: _ClassVar[int]
    DONE_PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_FIELD_NUMBER: _ClassVar[int]
    DONE_BYTES_FIELD_NUMBER: _ClassVar[int]
    FAILURES_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    restore_id: int
    state: BackupRestoreState
    done_partitions: int
    partitions: int
    done_bytes: int
    failures: _containers.RepeatedCompositeFieldContainer[RestoreFailure]
    warnings: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, restore_id: _Optional[int] = ..., state: _Optional[_Union[BackupRestoreState, str]] = ..., done_partitions: _Optional[int] = ..., partitions: _Optional[int] = ..., done_bytes: _Optional[int] = ..., failures: _Optional[_Iterable[_Union[RestoreFailure, _Mapping]]] = ..., warnings: _Optional[_Iterable[str]] = ...) -> None: ...

class RestoreFailure(_message.Message):
    __slots__ = ("message", "is_lasting")
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    IS_LASTING_FIELD_NUMBER: _ClassVar[int]
    message: str
    is_lasting: bool
    def __init__(self, message: _Optional[str] = ..., is_lasting: _Optional[bool] = ...) -> None: ...

class CancelRestoreRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CancelRestoreResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class BackupStatus(_message.Message):
    __slots__ = ("is_enabled", "interval_ms", "newest_complete_age_ms", "restore_state", "restored_from_cluster_id")
    IS_ENABLED_FIELD_NUMBER: _ClassVar[int]
    INTERVAL_MS_FIELD_NUMBER: _ClassVar[int]
    NEWEST_COMPLETE_AGE_MS_FIELD_NUMBER: _ClassVar[int]
    RESTORE_STATE_FIELD_NUMBER: _ClassVar[int]
    RESTORED_FROM_CLUSTER_ID_FIELD_NUMBER: _ClassVar[int]
    is_enabled: bool
    interval_ms: int
    newest_complete_age_ms: int
    restore_state: BackupRestoreState
    restored_from_cluster_id: str
    def __init__(self, is_enabled: _Optional[bool] = ..., interval_ms: _Optional[int] = ..., newest_complete_age_ms: _Optional[int] = ..., restore_state: _Optional[_Union[BackupRestoreState, str]] = ..., restored_from_cluster_id: _Optional[str] = ...) -> None: ...
