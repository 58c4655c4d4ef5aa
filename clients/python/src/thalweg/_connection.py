"""Connections to brokers, credentials, and the retries of unary calls."""

import os
import random
import re
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from os import PathLike
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import grpc
from google.protobuf.message import Message

from ._errors import Error, from_status, log
from ._options import ClientOptions, check_names
from .v1 import group_pb2

Response = TypeVar("Response", bound=Message)

# The time limit for one attempt of a call, in seconds.
_ATTEMPT_TIMEOUT = 20.0
# A call that has failed for this many seconds logs a warning.
_WARN_AFTER = 3.0
_CHANNEL_OPTIONS = [
    ("grpc.max_receive_message_length", 256 << 20),
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 10_000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.http2.ping_timeout_ms", 10_000),
    ("grpc.use_local_subchannel_pool", 1),
    # Despite its name, this is the time limit for connecting.
    ("grpc.min_reconnect_backoff_ms", 5_000),
]


def backoff(failures: int) -> float:
    """Returns the seconds to wait after this many failures in a row."""
    return min(0.025 * 2.0 ** min(failures, 6), 1.0) * random.uniform(0.7, 1.0)


class Link(NamedTuple):
    """A channel to one address."""

    address: str
    channel: grpc.Channel


class Connection:
    """Sends all calls to one address, and moves to the next address when that one fails."""

    def __init__(self, addresses: str | Sequence[str] | None, options: ClientOptions) -> None:
        check_names(options, ClientOptions)
        if addresses is None:
            addresses = os.environ.get("THALWEG_BOOTSTRAP") or "127.0.0.1:9292"
        self._addresses = [one.strip() for one in (addresses.split(",") if isinstance(addresses, str) else addresses)]
        if not self._addresses or not all(re.fullmatch(r"[^/\s]+:\d+", one) for one in self._addresses):
            raise ValueError(f"each address must be HOST:PORT: {addresses!r}")
        self.timeout = options.get("timeout", 30.0)
        self._credentials = _tls(options)
        self._token = _token(options)
        self._lock = threading.Lock()
        self._current: Link | None = None
        self.pid: int | None = None
        """The process that made the first call."""
        self._closed = threading.Event()

    def check_usable(self) -> None:
        """Fails after `close`, and in a process that was forked after the first call. gRPC hangs there."""
        if self._closed.is_set():
            raise Error("CLOSED", "the client is closed")
        self.pid = self.pid or os.getpid()
        if self.pid != os.getpid():
            raise Error("CLOSED", "the client was used before a fork; create a client in each process")

    def _link(self) -> Link:
        with self._lock:
            self.check_usable()
            if not self._current:
                address = self._addresses[0]
                channel = (
                    grpc.secure_channel(f"dns:///{address}", self._credentials, _CHANNEL_OPTIONS)
                    if self._credentials
                    else grpc.insecure_channel(f"dns:///{address}", _CHANNEL_OPTIONS)
                )
                self._current = Link(address, channel)
            return self._current

    def _metadata(self) -> tuple[tuple[str, str], ...]:
        if not self._token:
            return ()
        try:
            token = self._token().strip()
            if not re.fullmatch(r"[!-~]+", token):
                raise ValueError("it is empty, or has characters that no token has")
        except Exception as cause:
            # A file or a provider may be unavailable for a moment while the token is renewed.
            raise Error("UNAUTHENTICATED", f"cannot get the token: {cause}", retriable=True) from cause
        return (("authorization", f"Bearer {token}"),)

    def failed(self, link: Link, status: grpc.RpcError) -> Error:
        """Converts the status. Moves to the next address if the fault may be one of this address."""
        error = from_status(status, link.address)
        with self._lock:
            if error.code in ("CONNECTION_FAILED", "SHUTTING_DOWN") and self._current is link:
                # A failed channel is not used again: with older versions of gRPC, it may never reconnect. It is
                # closed when its last call has ended.
                self._current = None
                self._addresses.append(self._addresses.pop(0))
        return error

    def call(self, method: str, request: Message, response: type[Response], deadline: float | None = None) -> Response:
        """Makes a unary call, such as "AdminService/ListTopics", and retries it until the deadline.

        The request must be safe to repeat. The deadline is a value of `time.monotonic`.
        """
        began = time.monotonic()
        deadline = began + self.timeout if deadline is None else deadline
        payload, failures, maybe_written, has_warned = request.SerializeToString(), 0, False, False
        while True:
            try:
                return response.FromString(self._attempt(method, payload, deadline))
            except Error as error:
                failures += 1
                maybe_written = error.maybe_written = maybe_written or error.maybe_written
                pause = backoff(failures)
                if not error.retriable or time.monotonic() + pause >= deadline:
                    raise
                if not has_warned and time.monotonic() - began > _WARN_AFTER:
                    has_warned = True
                    log.warning("%s fails; retrying: %s", method, error)
                self._closed.wait(pause)

    def _attempt(self, method: str, payload: bytes, deadline: float) -> bytes:
        link = self._link()
        timeout = min(deadline - time.monotonic(), _ATTEMPT_TIMEOUT)
        call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = link.channel.unary_unary(f"/thalweg.v1.{method}")
        try:
            return call(payload, timeout=timeout, metadata=self._metadata())
        except grpc.RpcError as status:
            raise self.failed(link, status) from None
        except ValueError:
            # Another thread has closed the channel.
            self.check_usable()
            raise

    def subscribe(self, requests: Iterator[group_pb2.SubscribeRequest]) -> tuple[Link, Any]:
        """Opens a Subscribe stream. Returns its link, and gRPC's iterator of events, which has `cancel`."""
        link = self._link()
        encode, decode = group_pb2.SubscribeRequest.SerializeToString, group_pb2.SubscribeResponse.FromString
        call = link.channel.stream_stream("/thalweg.v1.GroupService/Subscribe", encode, decode)
        return link, call(requests, metadata=self._metadata())

    def close(self) -> None:
        """Closes the connection. Later calls fail."""
        with self._lock:
            self._closed.set()
            if self._current:
                self._current.channel.close()


def _read(path: str | PathLike[str]) -> str:
    """Reads a text file, also if it was saved on Windows."""
    data = Path(path).read_bytes()
    return data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig")


def _tls(options: ClientOptions) -> grpc.ChannelCredentials | None:
    def pem(path: str | PathLike[str] | None, variable: str) -> bytes | None:
        if not (path := path or os.environ.get(variable)):
            return None
        if "-----BEGIN " not in (text := _read(path)):
            raise ValueError(f"{path} is not a PEM file")
        return text.encode()

    if options.get("tls") is False:
        if any(value for name, value in options.items() if name.startswith("tls_")):
            raise ValueError("files for TLS have no effect with tls=False")
        return None
    ca = pem(options.get("tls_ca_file"), "THALWEG_TLS_CA_FILE")
    certificate = pem(options.get("tls_cert_file"), "THALWEG_TLS_CERT_FILE")
    key = pem(options.get("tls_key_file"), "THALWEG_TLS_KEY_FILE")
    if bool(certificate) != bool(key):
        raise ValueError("a certificate needs both tls_cert_file and tls_key_file")
    return grpc.ssl_channel_credentials(ca, key, certificate) if ca or key or options.get("tls") else None


def _token(options: ClientOptions) -> Callable[[], str] | None:
    token = options.get("token")
    if token and options.get("token_file"):
        raise ValueError("give either token or token_file")
    if token:
        return token if callable(token) else lambda: token
    if path := options.get("token_file") or os.environ.get("THALWEG_TOKEN_FILE"):
        # A wrong path fails here, and not after the retries of the first call.
        _read(path)
        return lambda: _read(path)
    return None
