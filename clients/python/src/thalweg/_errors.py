"""The error type and the logger."""

import logging
from datetime import timedelta

import grpc

from ._durations import to_seconds
from .v1 import common_pb2

log = logging.getLogger("thalweg")


class Error(Exception):
    """A failure that a server reported, or one of the client."""

    code: str
    """A server's error code, such as UNKNOWN_TOPIC. The client's own codes are CONNECTION_FAILED, BUFFER_FULL,
    HANDLER_FAILED, JOB_TIMED_OUT, TABLE_FULL, WAIT_TIMED_OUT and CLOSED."""
    message: str
    """The cause, for people."""
    retriable: bool
    """Whether the same operation may succeed later. The client has already retried until its time limit."""
    maybe_written: bool
    """Whether a write or a commit may have happened. Repeating it can then write records twice."""

    def __init__(self, code: str, message: str, retriable: bool = False, maybe_written: bool = False) -> None:
        super().__init__(code, message, retriable, maybe_written)
        self.code, self.message, self.retriable, self.maybe_written = code, message, retriable, maybe_written

    def __str__(self) -> str:
        return f"{self.code}: {self.message}"


class OffsetConflict(Error):
    """The error OFFSET_CONFLICT: the partition does not end at the expected offset, and nothing was written."""

    end_offset: int
    """The offset that the partition's next record gets."""
    may_fit_later: bool
    """Whether the partition is too short, or the records in the way belong to an open transaction."""


class PermanentError(Exception):
    """Raise it in a handler if further attempts cannot succeed, for example because the record is malformed."""


class InvalidRecord(Error, PermanentError):
    """The error INVALID_RECORD of `Client.encode` and `Client.decode`. A handler gets no further attempts after it."""


class Reject(PermanentError):
    """Raise it in the handler of a queue to make the record dead at once. The argument is the reason."""


class Retry(Exception):
    """Raise it in the handler of a queue to choose the pause before the next delivery. This delivery counts."""

    delay: float
    """The pause in seconds, up to a day."""

    def __init__(self, delay: timedelta, reason: str = "the handler has asked for a retry") -> None:
        super().__init__(delay, reason)
        self.delay = to_seconds("the delay", delay)

    def __str__(self) -> str:
        return str(self.args[1])


class Snooze(Retry):
    """Like `Retry`, but this delivery does not count. Use it for a job that is too early, or over a rate limit."""

    def __init__(self, delay: timedelta, reason: str = "the handler has snoozed the job") -> None:
        super().__init__(delay, reason)


def copy(error: Error) -> Error:
    """Returns an equal error without a traceback, which would keep records in memory."""
    if isinstance(error, OffsetConflict):
        conflict = OffsetConflict(error.code, error.message, error.retriable, error.maybe_written)
        conflict.end_offset, conflict.may_fit_later = error.end_offset, error.may_fit_later
        return conflict
    return Error(error.code, error.message, error.retriable, error.maybe_written)


def from_status(status: grpc.RpcError, address: str) -> Error:
    """Converts a failed call. A status without a code of Thalweg comes from the network or from a proxy."""
    trailers = dict(status.trailing_metadata() or ())  # type: ignore[arg-type, var-annotated]
    if end_offset := trailers.get("thalweg-end-offset"):
        conflict = OffsetConflict("OFFSET_CONFLICT", status.details() or "")
        conflict.end_offset, conflict.may_fit_later = int(end_offset), trailers.get("thalweg-may-fit-later") == "true"
        return conflict
    if "thalweg-other-cluster" in trailers:
        text = f"{address} belongs to another cluster; if yours was replaced, restart the client"
        return Error("CONNECTION_FAILED", text, retriable=True)
    if code := trailers.get("thalweg-error-code"):
        retriable, maybe_written = (
            trailers.get(f"thalweg-{name}") == "true" for name in ("retriable", "maybe-written")
        )
        return Error(str(code), status.details() or "", retriable, maybe_written)
    return Error("CONNECTION_FAILED", f"{address}: {status.code().name}: {status.details()}", True, True)


def from_field(error: common_pb2.Error) -> Error:
    """Converts an error that is a field of an answer."""
    is_known = error.code in common_pb2.ErrorCode.values()
    name = common_pb2.ErrorCode.Name(error.code).removeprefix("ERROR_CODE_") if is_known else str(error.code)
    if error.code == common_pb2.ERROR_CODE_OFFSET_CONFLICT:
        conflict = OffsetConflict(name, error.message)
        conflict.end_offset, conflict.may_fit_later = error.end_offset, error.may_fit_later
        return conflict
    return Error(name, error.message, error.retriable)


def ungrouped(cause: BaseException) -> BaseException:
    """Returns the first exception of a group, as a `TaskGroup` raises it, if all of them have the same type."""
    if isinstance(cause, BaseExceptionGroup):
        first, *others = map(ungrouped, cause.exceptions)
        if all(type(other) is type(first) for other in others):
            return first
    return cause
