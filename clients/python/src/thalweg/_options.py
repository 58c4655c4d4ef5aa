"""The keyword arguments that `Client` and `aio.Client` share."""

from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from os import PathLike
from typing import Literal, TypedDict

from ._records import Bookmark, TopicPartition


class ClientOptions(TypedDict, total=False):
    """Options of a client. The files have the same environment variables as in the command line."""

    tls: bool
    """Whether to encrypt. Default: true if there is a CA or a certificate. Without a CA, gRPC's public CAs apply."""
    tls_ca_file: str | PathLike[str]
    """The PEM file of the CAs that sign the brokers' certificates. Default: THALWEG_TLS_CA_FILE."""
    tls_cert_file: str | PathLike[str]
    """The PEM file of the client's certificate. Default: THALWEG_TLS_CERT_FILE."""
    tls_key_file: str | PathLike[str]
    """The PEM file of the key of that certificate. Default: THALWEG_TLS_KEY_FILE."""
    token: str | Callable[[], str]
    """A token, or a function that returns the current one. It is called for each request, and must not hang."""
    token_file: str | PathLike[str]
    """A file with a token, which is read for each request. Default: THALWEG_TOKEN_FILE."""
    allow_plaintext_credentials: bool
    """Whether a token may go without TLS to an address that is not loopback. Everyone on the network can then read it.
    Default: true if THALWEG_ALLOW_PLAINTEXT_CREDENTIALS is `true`."""
    timeout: timedelta
    """The time limit, with retries, for calls about topics, the start of a read, and a consumer's last commit.
    Default 30 s."""


class ProducerOptions(TypedDict, total=False):
    """Options of a producer."""

    linger: timedelta
    """How long a batch waits for more records. Default: only while a request is under way, and at most 5 ms."""
    buffer_bytes: int
    """The most bytes of records without an acknowledgement. `send` waits for room. Default 32 MiB."""
    delivery_timeout: timedelta
    """The time limit for a record in the buffer, with retries. It also limits the wait for room. Default 120 s."""


class SendOptions(TypedDict, total=False):
    """Options of one record. Give at most one of `delay`, `deliver_at` and `expected_offset`."""

    delay: timedelta | None
    """How long the cluster keeps the record before it appears in the topic. At most 366 days."""
    deliver_at: datetime | int | None
    """When the record appears in the topic. A number counts milliseconds since the Unix epoch."""
    delay_id: str | None
    """The id for `Client.cancel_delayed`, of at most 249 bytes. Records may share it. Default: a new id."""
    replace: bool
    """Whether the delayed record replaces the waiting records that have its key and its id. Not in a transaction."""
    expected_offset: int | None
    """Where the partition must end: the offset after its last record. Otherwise the record fails with `OffsetConflict`.
    It needs a key, a partition, or a topic with one partition."""
    message_id: str | None
    """Deduplicates the record: a repeat within the topic's `dedup.window.ms` is not stored. From 1 to 249 bytes.
    Without a key or a partition, the id chooses the partition."""


class ConsumerOptions(TypedDict, total=False):
    """Options of a member of a group."""

    start: Literal["earliest", "latest"]
    """Where to start in a partition without a committed offset. Default: earliest."""
    read_uncommitted: bool
    """Whether to get the records of open and aborted transactions too. Default false."""
    commit_interval: timedelta
    """The time between two commits. Default 5 s."""
    job_timeout: timedelta
    """The time limit for handling one record. After it the consumer leaves the group and fails. Default 1 h."""
    session_timeout: timedelta
    """How long the group waits for a member that has vanished. Default: the coordinators' setting, usually 45 s."""
    instance_id: str
    """Makes the member static: it keeps its partitions through a restart within the session timeout."""
    auto_commit: bool
    """Whether finished records are committed. If false, only `Consumer.commit` commits them. Default true."""
    on_assigned: Callable[[list[TopicPartition]], object]
    """Gets the member's new partitions, before their first record. It may call `Consumer.seek`."""
    on_revoked: Callable[[list[TopicPartition]], object]
    """Gets the partitions that the member gives back or has lost, after their last record. It may commit."""


class RunOptions(TypedDict, total=False):
    """Options for calling a handler."""

    concurrency: int
    """The most calls at the same time. Each partition is in one call at a time. Default 1."""
    attempts: int
    """How often the handler is called for a record that fails. Default 3."""
    retry_pause: timedelta
    """The pause before the second attempt. Each further pause is twice as long. Default 200 ms."""
    max_retry_pause: timedelta
    """The longest pause between two attempts. Default: 10 s, or `retry_pause` if that is longer."""
    dead_letter: str | None
    """The topic for records that have failed in all attempts. Without it the consumer stops at such a record."""


class ReadOptions(TypedDict, total=False):
    """Options for reading without a group."""

    start: Literal["earliest", "latest"] | int | datetime
    """Where to start in each partition: at one of its ends, at an offset or at a time. Default: earliest."""
    bookmark: Bookmark
    """The read resumes here, or at `start` if the bookmark is empty. The bookmark passes a record when the loop asks
    for the next one, so a resumed read repeats the record that was being handled. To store it together with a record's
    result, store a copy in which the offset of the record's partition is `record.offset + 1`."""
    partitions: Sequence[int]
    """The partitions to read. Default: all, including those that are added later."""
    until_end: bool
    """Whether to stop at the end that the topic has when reading begins. Default: wait for new records.
    It first waits for the transactions that are open then, and raises WAIT_TIMED_OUT after the client's `timeout`."""
    read_uncommitted: bool
    """Whether to get the records of open and aborted transactions too. Default false."""
    filter: str
    """The broker skips the records that fail this filter, such as "key=order-7". Default: none."""


def check_names(options: object, known: type) -> None:
    """Refuses misspelled options, and text in place of a number. Python does not check a TypedDict when it runs."""
    assert isinstance(options, dict)
    if unknown := options.keys() - known.__annotations__.keys():
        raise TypeError(f"unknown option {min(unknown)!r}; the options are: {', '.join(known.__annotations__)}")
    for name, value in options.items():
        if isinstance(value, str) and (kind := known.__annotations__[name]) in (bool, int):
            raise TypeError(f"the option {name} must be of the type {kind.__name__}, not the text {value!r}")
