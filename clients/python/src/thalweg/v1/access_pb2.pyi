from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class AccessOperation(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACCESS_OPERATION_UNSPECIFIED: _ClassVar[AccessOperation]
    ACCESS_OPERATION_ALL: _ClassVar[AccessOperation]
    ACCESS_OPERATION_READ: _ClassVar[AccessOperation]
    ACCESS_OPERATION_WRITE: _ClassVar[AccessOperation]
    ACCESS_OPERATION_CREATE: _ClassVar[AccessOperation]
    ACCESS_OPERATION_DELETE: _ClassVar[AccessOperation]
    ACCESS_OPERATION_ALTER: _ClassVar[AccessOperation]
    ACCESS_OPERATION_DESCRIBE: _ClassVar[AccessOperation]
    ACCESS_OPERATION_DESCRIBE_CONFIGS: _ClassVar[AccessOperation]
    ACCESS_OPERATION_ALTER_CONFIGS: _ClassVar[AccessOperation]
    ACCESS_OPERATION_OPERATE: _ClassVar[AccessOperation]
    ACCESS_OPERATION_IDEMPOTENT_WRITE: _ClassVar[AccessOperation]
    ACCESS_OPERATION_CLUSTER_ACTION: _ClassVar[AccessOperation]

class ResourceType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RESOURCE_TYPE_UNSPECIFIED: _ClassVar[ResourceType]
    RESOURCE_TYPE_TOPIC: _ClassVar[ResourceType]
    RESOURCE_TYPE_GROUP: _ClassVar[ResourceType]
    RESOURCE_TYPE_TRANSACTIONAL_ID: _ClassVar[ResourceType]
    RESOURCE_TYPE_CLUSTER: _ClassVar[ResourceType]
    RESOURCE_TYPE_SUBJECT: _ClassVar[ResourceType]

class PatternType(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    PATTERN_TYPE_UNSPECIFIED: _ClassVar[PatternType]
    PATTERN_TYPE_LITERAL: _ClassVar[PatternType]
    PATTERN_TYPE_PREFIXED: _ClassVar[PatternType]
ACCESS_OPERATION_UNSPECIFIED: AccessOperation
ACCESS_OPERATION_ALL: AccessOperation
ACCESS_OPERATION_READ: AccessOperation
ACCESS_OPERATION_WRITE: AccessOperation
ACCESS_OPERATION_CREATE: AccessOperation
ACCESS_OPERATION_DELETE: AccessOperation
ACCESS_OPERATION_ALTER: AccessOperation
ACCESS_OPERATION_DESCRIBE: AccessOperation
ACCESS_OPERATION_DESCRIBE_CONFIGS: AccessOperation
ACCESS_OPERATION_ALTER_CONFIGS: AccessOperation
ACCESS_OPERATION_OPERATE: AccessOperation
ACCESS_OPERATION_IDEMPOTENT_WRITE: AccessOperation
ACCESS_OPERATION_CLUSTER_ACTION: AccessOperation
RESOURCE_TYPE_UNSPECIFIED: ResourceType
RESOURCE_TYPE_TOPIC: ResourceType
RESOURCE_TYPE_GROUP: ResourceType
RESOURCE_TYPE_TRANSACTIONAL_ID: ResourceType
RESOURCE_TYPE_CLUSTER: ResourceType
RESOURCE_TYPE_SUBJECT: ResourceType
PATTERN_TYPE_UNSPECIFIED: PatternType
PATTERN_TYPE_LITERAL: PatternType
PATTERN_TYPE_PREFIXED: PatternType

class AccessRule(_message.Message):
    __slots__ = ("principal", "deny", "operation", "resource_type", "pattern_type", "resource_name")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    DENY_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_TYPE_FIELD_NUMBER: _ClassVar[int]
    PATTERN_TYPE_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_NAME_FIELD_NUMBER: _ClassVar[int]
    principal: str
    deny: bool
    operation: AccessOperation
    resource_type: ResourceType
    pattern_type: PatternType
    resource_name: str
    def __init__(self, principal: _Optional[str] = ..., deny: _Optional[bool] = ..., operation: _Optional[_Union[AccessOperation, str]] = ..., resource_type: _Optional[_Union[ResourceType, str]] = ..., pattern_type: _Optional[_Union[PatternType, str]] = ..., resource_name: _Optional[str] = ...) -> None: ...

class CreateTokenRequest(_message.Message):
    __slots__ = ("principal", "label", "lifetime_ms")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    LIFETIME_MS_FIELD_NUMBER: _ClassVar[int]
    principal: str
    label: str
    lifetime_ms: int
    def __init__(self, principal: _Optional[str] = ..., label: _Optional[str] = ..., lifetime_ms: _Optional[int] = ...) -> None: ...

class CreateTokenResponse(_message.Message):
    __slots__ = ("token", "description")
    TOKEN_FIELD_NUMBER: _ClassVar[int]
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    token: str
    description: TokenDescription
    def __init__(self, token: _Optional[str] = ..., description: _Optional[_Union[TokenDescription, _Mapping]] = ...) -> None: ...

class TokenDescription(_message.Message):
    __slots__ = ("id", "principal", "label", "created_at_ms", "expires_at_ms", "is_login")
    ID_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    LABEL_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_AT_MS_FIELD_NUMBER: _ClassVar[int]
    IS_LOGIN_FIELD_NUMBER: _ClassVar[int]
    id: str
    principal: str
    label: str
    created_at_ms: int
    expires_at_ms: int
    is_login: bool
    def __init__(self, id: _Optional[str] = ..., principal: _Optional[str] = ..., label: _Optional[str] = ..., created_at_ms: _Optional[int] = ..., expires_at_ms: _Optional[int] = ..., is_login: _Optional[bool] = ...) -> None: ...

class ListTokensRequest(_message.Message):
    __slots__ = ("principal",)
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    principal: str
    def __init__(self, principal: _Optional[str] = ...) -> None: ...

class ListTokensResponse(_message.Message):
    __slots__ = ("tokens",)
    TOKENS_FIELD_NUMBER: _ClassVar[int]
    tokens: _containers.RepeatedCompositeFieldContainer[TokenDescription]
    def __init__(self, tokens: _Optional[_Iterable[_Union[TokenDescription, _Mapping]]] = ...) -> None: ...

class DeleteTokenRequest(_message.Message):
    __slots__ = ("id",)
    ID_FIELD_NUMBER: _ClassVar[int]
    id: str
    def __init__(self, id: _Optional[str] = ...) -> None: ...

class DeleteTokenResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class CreateUserRequest(_message.Message):
    __slots__ = ("principal", "password", "scram")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    SCRAM_FIELD_NUMBER: _ClassVar[int]
    principal: str
    password: str
    scram: bool
    def __init__(self, principal: _Optional[str] = ..., password: _Optional[str] = ..., scram: _Optional[bool] = ...) -> None: ...

class CreateUserResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListUsersRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListUsersResponse(_message.Message):
    __slots__ = ("users",)
    USERS_FIELD_NUMBER: _ClassVar[int]
    users: _containers.RepeatedCompositeFieldContainer[UserDescription]
    def __init__(self, users: _Optional[_Iterable[_Union[UserDescription, _Mapping]]] = ...) -> None: ...

class UserDescription(_message.Message):
    __slots__ = ("principal", "password_set_at_ms", "login_count", "scram")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_SET_AT_MS_FIELD_NUMBER: _ClassVar[int]
    LOGIN_COUNT_FIELD_NUMBER: _ClassVar[int]
    SCRAM_FIELD_NUMBER: _ClassVar[int]
    principal: str
    password_set_at_ms: int
    login_count: int
    scram: _containers.RepeatedCompositeFieldContainer[ScramDescription]
    def __init__(self, principal: _Optional[str] = ..., password_set_at_ms: _Optional[int] = ..., login_count: _Optional[int] = ..., scram: _Optional[_Iterable[_Union[ScramDescription, _Mapping]]] = ...) -> None: ...

class ScramDescription(_message.Message):
    __slots__ = ("mechanism", "iterations")
    MECHANISM_FIELD_NUMBER: _ClassVar[int]
    ITERATIONS_FIELD_NUMBER: _ClassVar[int]
    mechanism: str
    iterations: int
    def __init__(self, mechanism: _Optional[str] = ..., iterations: _Optional[int] = ...) -> None: ...

class SetPasswordRequest(_message.Message):
    __slots__ = ("principal", "password", "scram")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    SCRAM_FIELD_NUMBER: _ClassVar[int]
    principal: str
    password: str
    scram: bool
    def __init__(self, principal: _Optional[str] = ..., password: _Optional[str] = ..., scram: _Optional[bool] = ...) -> None: ...

class SetPasswordResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DeleteUserRequest(_message.Message):
    __slots__ = ("principal",)
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    principal: str
    def __init__(self, principal: _Optional[str] = ...) -> None: ...

class DeleteUserResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class AddAccessRulesRequest(_message.Message):
    __slots__ = ("rules",)
    RULES_FIELD_NUMBER: _ClassVar[int]
    rules: _containers.RepeatedCompositeFieldContainer[AccessRule]
    def __init__(self, rules: _Optional[_Iterable[_Union[AccessRule, _Mapping]]] = ...) -> None: ...

class AddAccessRulesResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class RemoveAccessRulesRequest(_message.Message):
    __slots__ = ("rules",)
    RULES_FIELD_NUMBER: _ClassVar[int]
    rules: _containers.RepeatedCompositeFieldContainer[AccessRule]
    def __init__(self, rules: _Optional[_Iterable[_Union[AccessRule, _Mapping]]] = ...) -> None: ...

class RemoveAccessRulesResponse(_message.Message):
    __slots__ = ("removed",)
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    removed: _containers.RepeatedCompositeFieldContainer[AccessRule]
    def __init__(self, removed: _Optional[_Iterable[_Union[AccessRule, _Mapping]]] = ...) -> None: ...

class ListAccessRulesRequest(_message.Message):
    __slots__ = ("principal", "resource_type", "resource_name")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_TYPE_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_NAME_FIELD_NUMBER: _ClassVar[int]
    principal: str
    resource_type: ResourceType
    resource_name: str
    def __init__(self, principal: _Optional[str] = ..., resource_type: _Optional[_Union[ResourceType, str]] = ..., resource_name: _Optional[str] = ...) -> None: ...

class ListAccessRulesResponse(_message.Message):
    __slots__ = ("rules",)
    RULES_FIELD_NUMBER: _ClassVar[int]
    rules: _containers.RepeatedCompositeFieldContainer[AccessRule]
    def __init__(self, rules: _Optional[_Iterable[_Union[AccessRule, _Mapping]]] = ...) -> None: ...

class RoleMember(_message.Message):
    __slots__ = ("role", "principal")
    ROLE_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    role: str
    principal: str
    def __init__(self, role: _Optional[str] = ..., principal: _Optional[str] = ...) -> None: ...

class AlterRolesRequest(_message.Message):
    __slots__ = ("add", "remove")
    ADD_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    add: _containers.RepeatedCompositeFieldContainer[RoleMember]
    remove: _containers.RepeatedCompositeFieldContainer[RoleMember]
    def __init__(self, add: _Optional[_Iterable[_Union[RoleMember, _Mapping]]] = ..., remove: _Optional[_Iterable[_Union[RoleMember, _Mapping]]] = ...) -> None: ...

class AlterRolesResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListRolesRequest(_message.Message):
    __slots__ = ("role", "principal")
    ROLE_FIELD_NUMBER: _ClassVar[int]
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    role: str
    principal: str
    def __init__(self, role: _Optional[str] = ..., principal: _Optional[str] = ...) -> None: ...

class ListRolesResponse(_message.Message):
    __slots__ = ("members",)
    MEMBERS_FIELD_NUMBER: _ClassVar[int]
    members: _containers.RepeatedCompositeFieldContainer[RoleMember]
    def __init__(self, members: _Optional[_Iterable[_Union[RoleMember, _Mapping]]] = ...) -> None: ...

class Quota(_message.Message):
    __slots__ = ("principal", "bytes_in_per_second", "bytes_out_per_second", "calls_per_second", "connections")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    BYTES_IN_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    BYTES_OUT_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    CALLS_PER_SECOND_FIELD_NUMBER: _ClassVar[int]
    CONNECTIONS_FIELD_NUMBER: _ClassVar[int]
    principal: str
    bytes_in_per_second: int
    bytes_out_per_second: int
    calls_per_second: int
    connections: int
    def __init__(self, principal: _Optional[str] = ..., bytes_in_per_second: _Optional[int] = ..., bytes_out_per_second: _Optional[int] = ..., calls_per_second: _Optional[int] = ..., connections: _Optional[int] = ...) -> None: ...

class LogoutRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class LogoutResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class SetQuotaRequest(_message.Message):
    __slots__ = ("quota",)
    QUOTA_FIELD_NUMBER: _ClassVar[int]
    quota: Quota
    def __init__(self, quota: _Optional[_Union[Quota, _Mapping]] = ...) -> None: ...

class SetQuotaResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListQuotasRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListQuotasResponse(_message.Message):
    __slots__ = ("quotas",)
    QUOTAS_FIELD_NUMBER: _ClassVar[int]
    quotas: _containers.RepeatedCompositeFieldContainer[Quota]
    def __init__(self, quotas: _Optional[_Iterable[_Union[Quota, _Mapping]]] = ...) -> None: ...

class CheckAccessRequest(_message.Message):
    __slots__ = ("principal", "operation", "resource_type", "resource_name", "enforce", "managed_principals")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_TYPE_FIELD_NUMBER: _ClassVar[int]
    RESOURCE_NAME_FIELD_NUMBER: _ClassVar[int]
    ENFORCE_FIELD_NUMBER: _ClassVar[int]
    MANAGED_PRINCIPALS_FIELD_NUMBER: _ClassVar[int]
    principal: str
    operation: AccessOperation
    resource_type: ResourceType
    resource_name: str
    enforce: bool
    managed_principals: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, principal: _Optional[str] = ..., operation: _Optional[_Union[AccessOperation, str]] = ..., resource_type: _Optional[_Union[ResourceType, str]] = ..., resource_name: _Optional[str] = ..., enforce: _Optional[bool] = ..., managed_principals: _Optional[_Iterable[str]] = ...) -> None: ...

class CheckAccessResponse(_message.Message):
    __slots__ = ("allowed", "rule", "is_super_user", "reason", "is_enforced")
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    RULE_FIELD_NUMBER: _ClassVar[int]
    IS_SUPER_USER_FIELD_NUMBER: _ClassVar[int]
    REASON_FIELD_NUMBER: _ClassVar[int]
    IS_ENFORCED_FIELD_NUMBER: _ClassVar[int]
    allowed: bool
    rule: AccessRule
    is_super_user: bool
    reason: str
    is_enforced: bool
    def __init__(self, allowed: _Optional[bool] = ..., rule: _Optional[_Union[AccessRule, _Mapping]] = ..., is_super_user: _Optional[bool] = ..., reason: _Optional[str] = ..., is_enforced: _Optional[bool] = ...) -> None: ...

class DescribeCallerRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class DescribeCallerResponse(_message.Message):
    __slots__ = ("principal", "roles", "is_super_user", "expires_in_ms")
    PRINCIPAL_FIELD_NUMBER: _ClassVar[int]
    ROLES_FIELD_NUMBER: _ClassVar[int]
    IS_SUPER_USER_FIELD_NUMBER: _ClassVar[int]
    EXPIRES_IN_MS_FIELD_NUMBER: _ClassVar[int]
    principal: str
    roles: _containers.RepeatedScalarFieldContainer[str]
    is_super_user: bool
    expires_in_ms: int
    def __init__(self, principal: _Optional[str] = ..., roles: _Optional[_Iterable[str]] = ..., is_super_user: _Optional[bool] = ..., expires_in_ms: _Optional[int] = ...) -> None: ...
