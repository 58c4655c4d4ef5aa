"""The keyword arguments that `Client` and `aio.Client` share. All times are in seconds."""

from collections.abc import Callable, Sequence
from datetime import datetime
from os import PathLike
from typing import Literal, TypedDict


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
    timeout: float
    """The time limit, with retries, for calls about topics, for reads, and for a consumer's last commit. Default 30."""


class ProducerOptions(TypedDict, total=False):
    """Options of a producer."""

    linger: float
    """How long a batch waits for more records. Default 0.005."""
    buffer_bytes: int
    """The most bytes of records without an acknowledgement. `send` waits for room. Default 32 MiB."""
    delivery_timeout: float
    """The time limit for a record in the buffer, with retries. It also limits the wait for room. Default 120."""


class ConsumerOptions(TypedDict, total=False):
    """Options of a member of a group."""

    start: Literal["earliest", "latest"]
    """Where to start in a partition without a committed offset. Default: earliest."""
    read_uncommitted: bool
    """Whether to get the records of open and aborted transactions too. Default false."""
    commit_interval: float
    """The time between two commits. Default 5."""
    job_timeout: float
    """The time limit for handling one record. After it the consumer leaves the group and fails. Default 3,600."""
    session_timeout: float
    """How long the group waits for a member that has vanished. Default: the coordinators' setting, usually 45."""
    instance_id: str
    """Makes the member static: it keeps its partitions through a restart within the session timeout."""


class ReadOptions(TypedDict, total=False):
    """Options for reading without a group."""

    start: Literal["earliest", "latest"] | int | datetime
    """Where to start in each partition: at one of its ends, at an offset, or at a time. Default: earliest."""
    partitions: Sequence[int]
    """The partitions to read. Default: all, including those that are added later."""
    until_end: bool
    """Whether to stop at the end that the topic has when reading begins. Default: wait for new records."""
    read_uncommitted: bool
    """Whether to get the records of open and aborted transactions too. Default false."""


def check_names(options: object, known: type) -> None:
    """Refuses misspelled options. Python does not check the keys of a TypedDict when it runs."""
    assert isinstance(options, dict)
    if unknown := options.keys() - known.__annotations__.keys():
        raise TypeError(f"unknown option {min(unknown)!r}; the options are: {', '.join(known.__annotations__)}")
