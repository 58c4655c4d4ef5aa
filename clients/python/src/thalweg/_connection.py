"""Connections to brokers, credentials, and the retries of unary calls."""

import os
import queue
import random
import re
import threading
import weakref
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import timedelta
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import grpc
from google.protobuf.message import Message

from ._durations import to_seconds
from ._environment import (
    is_loopback,
    note_closed_channel,
    note_inherited_channel,
    prepare_grpc,
    proxy_for,
    running_calls,
    start_thread,
    uses_gevent,
)
from ._errors import Error, copy, from_ack, from_status, log
from ._failure_log import FailureLog
from ._options import ClientOptions, check_names
from ._tracing import server_attributes
from ._waiting import Cancelled, after_fork, cancellation, clock, now, sleep_until, wait
from .v1 import common_pb2, group_pb2, producer_pb2, queue_pb2

Response = TypeVar("Response", bound=Message)

# The time limit for one attempt of a call, in seconds.
_ATTEMPT_TIMEOUT = 20.0
# A call that has failed for this many seconds logs a warning.
_WARN_AFTER = 3.0
# A part of the message with which a broker below version 0.11 refuses ROUTING_ANY_RECENT_BROKER.
_UNKNOWN_ROUTING = "is not a valid routing"
# With this header, a call in which some items fail has a response. So the library must check the error of each item.
_ITEM_ERRORS = ("thalweg-item-errors", "in-response")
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

    name: str
    """The address, and the proxy if there is one."""
    channel: grpc.Channel
    methods: "dict[str, grpc.UnaryUnaryMultiCallable[bytes, bytes]]"
    """The unary methods that were called. They are kept, because creating one is slow."""


class Connection:
    """Sends all calls to one address, and moves to the next address when that one fails."""

    def __init__(self, addresses: str | Sequence[str] | None, options: ClientOptions) -> None:
        check_names(options, ClientOptions)
        if addresses is None:
            addresses = os.environ.get("THALWEG_BOOTSTRAP") or "127.0.0.1:9292"
        self._addresses = [one.strip() for one in (addresses.split(",") if isinstance(addresses, str) else addresses)]
        if not self._addresses or not all(re.fullmatch(r"[^/\s]+:\d+", one) for one in self._addresses):
            raise ValueError(f"each address must be HOST:PORT: {addresses!r}")
        self.server = server_attributes(self._addresses[0])
        """The attributes that name the cluster in spans."""
        self.timeout = to_seconds("timeout", options.get("timeout", timedelta(seconds=30)))
        self._credentials = _tls(options)
        self._token = _token(options)
        if self._token and not self._credentials:
            _check_plaintext(self._addresses, options)
        self._current: Link | None = None
        self._is_closed = self._has_connected = self._has_older_broker = False
        self._has_green_locks = uses_gevent()
        self.last_failure: Error | None = None
        """The newest failure of any call."""
        self.failed_senders: deque[object] = deque(maxlen=100)
        """Keeps dropped producers alive, so that `Client.close` can raise their failures."""
        self.owner: object = None
        """Lives as long as anything uses the connection."""
        self._reset()
        _connections.add(self)

    def _reset(self) -> None:
        """Makes what a forked process cannot inherit."""
        if self._has_connected and not self._is_closed:
            note_inherited_channel()
        if self._current:
            # Closing it would disturb the parent.
            _inherited.append(self._current)
        self._current, self._lock, self.failures = None, threading.Lock(), FailureLog()

    def check_usable(self) -> None:
        """Fails after `close`, and if the client's locks would block all greenlets."""
        if not self._has_green_locks and uses_gevent():
            advice = "create it afterwards, or start gunicorn without --preload"
            raise Error("UNSUPPORTED", f"the client was created before gevent has patched the process; {advice}")
        if self._is_closed:
            raise Error("CLOSED", "the client is closed")

    def link(self) -> Link:
        """Returns the channel to the current address."""
        with self._lock:
            self.check_usable()
            if not self._current:
                prepare_grpc()
                self._has_connected = True
                clock.keep_ticking(self)
                self._current = self._open(self._addresses[0])
            return self._current

    def _open(self, address: str) -> Link:
        proxy = proxy_for(address)
        options = [*_CHANNEL_OPTIONS, ("grpc.enable_http_proxy", int(bool(proxy)))]
        channel = (
            grpc.secure_channel(f"dns:///{address}", self._credentials, options)
            if self._credentials
            else grpc.insecure_channel(f"dns:///{address}", options)
        )
        return Link(f"{address} through the proxy {proxy}" if proxy else address, channel, {})

    def ask_others(
        self, method: str, request: Message, response: type[Response], timeout: float
    ) -> dict[str, Response]:
        """Makes a unary call at all addresses but the current one. Returns the answers within `timeout`, by address."""
        answers: dict[str, Response] = {}
        ended: list[str] = []

        def ask(address: str) -> None:
            try:
                with suppress(grpc.RpcError, Error), running_calls(), self._open(address).channel as channel:
                    call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(f"/thalweg.v1.{method}")
                    answer = call(request.SerializeToString(), timeout=timeout, metadata=self.metadata())
                    answers[address] = response.FromString(answer)
            finally:
                ended.append(address)

        with self._lock:
            others = self._addresses[1:]
        started = sum(start_thread("lookup", partial(ask, address)) for address in others)
        sleep_until(lambda: len(ended) == started, now() + timeout)
        return answers.copy()

    def move_to(self, address: str) -> None:
        """Sends further calls to this address. The old channel is closed when its last call has ended."""
        with self._lock:
            if at := self._addresses.index(address):
                self._current, self._addresses = None, self._addresses[at:] + self._addresses[:at]

    def metadata(self) -> tuple[tuple[str, str], ...]:
        """Returns the headers of a call of the library."""
        return _ITEM_ERRORS, *self.authorization()

    def authorization(self) -> tuple[tuple[str, str], ...]:
        """Returns the header with the token, if there is one."""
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
        error = from_status(status, link.name)
        self.last_failure = copy(error)
        with self._lock:
            if error.code in ("CONNECTION_FAILED", "SHUTTING_DOWN") and self._current is link:
                # A failed channel is not used again: with older versions of gRPC, it may never reconnect. It is
                # closed when its last call has ended.
                self._current = None
                self._addresses.append(self._addresses.pop(0))
        return error

    def call(
        self,
        method: str,
        request: Message,
        response: type[Response],
        deadline: float | None = None,
        on_retry: Callable[[Error], None] | None = None,
    ) -> Response:
        """Makes a unary call, such as "AdminService/ListTopics", and retries it until the deadline.

        The request must be safe to repeat. `on_retry` gets each failure that is retried, and may raise it.
        """
        deadline = now() + self.timeout if deadline is None else deadline
        attempt = partial(self._attempt, method, request.SerializeToString(), deadline)
        return response.FromString(self._retry(method, attempt, deadline, on_retry))

    def checked_produce(
        self, request: producer_pb2.ProduceRequest, has_ids: bool, deadline: float, on_retry: Callable[[Error], None]
    ) -> producer_pb2.ProduceResponse:
        """Writes with a delay, a condition or message ids, and retries like `call`.

        A broker below version 0.11 may not know these options, so the request is one that it refuses. From then on,
        each write asks its broker first.
        """
        method = "ProducerService/Produce"

        def attempt() -> bytes:
            if not self._has_older_broker:
                request.routing = common_pb2.ROUTING_ANY_RECENT_BROKER
                try:
                    return self._attempt(method, request.SerializeToString(), deadline)
                except Error as error:
                    if error.code != "INVALID_REQUEST" or _UNKNOWN_ROUTING not in error.message:
                        raise
                    self._has_older_broker = True
            request.routing = common_pb2.ROUTING_UNSPECIFIED
            payload = producer_pb2.ProduceStreamRequest(produce=request).SerializeToString()
            return self._attempt_on_stream("ProducerService/ProduceStream", payload, has_ids, deadline)

        return producer_pb2.ProduceResponse.FromString(self._retry(method, attempt, deadline, on_retry))

    def _retry(
        self, method: str, attempt: Callable[[], bytes], deadline: float, on_retry: Callable[[Error], None] | None
    ) -> bytes:
        began = now()
        failures, maybe_written, has_warned = 0, False, False
        cause: Error | None = None
        while True:
            try:
                return attempt()
            except Error as error:
                # An attempt that only ran out of time tells less than the one before.
                cause = cause if cause and error.retriable and now() >= deadline - 0.01 else copy(error)
                maybe_written = cause.maybe_written = maybe_written or error.maybe_written
                if isinstance(error, Cancelled) or not error.retriable:
                    error.maybe_written = maybe_written
                    raise
            failures += 1
            if on_retry:
                on_retry(cause)
            if now() + (pause := backoff(failures)) >= deadline:
                raise cause
            if not has_warned and now() - began > _WARN_AFTER:
                has_warned = True
                log.warning("%s fails; retrying: %s", method, cause)
            sleep_until(lambda: self._is_closed, now() + pause)

    def _attempt(self, method: str, payload: bytes, deadline: float) -> bytes:
        link = self.link()
        timeout = min(deadline - now(), _ATTEMPT_TIMEOUT)
        if not (call := link.methods.get(method)):
            call = link.methods[method] = link.channel.unary_unary(f"/thalweg.v1.{method}")
        metadata = self.metadata()
        try:
            with running_calls():
                if not cancellation.get():
                    return call(payload, timeout=timeout, metadata=metadata)
                running, done = call.future(payload, timeout=timeout, metadata=metadata), threading.Event()
                running.add_done_callback(lambda _: done.set())
                try:
                    wait(done.wait)
                    return running.result()
                finally:
                    running.cancel()
        except grpc.RpcError as status:
            raise self.failed(link, status) from None
        except ValueError:
            # Another thread has closed the channel.
            self.check_usable()
            raise

    def _attempt_on_stream(self, method: str, payload: bytes, has_ids: bool, deadline: float) -> bytes:
        """Writes on a new stream, if its broker knows the options of the write. An old broker would ignore them.

        An earlier call cannot find that out, because a proxy may send each call to another broker.
        """
        link, metadata, is_sent = self.link(), self.metadata(), False
        requests: queue.Queue[bytes | None] = queue.Queue()
        try:
            with running_calls():
                decode, timeout = producer_pb2.ProduceStreamResponse.FromString, min(deadline - now(), _ATTEMPT_TIMEOUT)
                call: Any = link.channel.stream_stream(f"/thalweg.v1.{method}", None, decode)
                events = call(iter(requests.get, None), timeout=timeout, metadata=metadata)
                opened = next(events).opened
                if is_sent := opened.accepts_message_ids if has_ids else opened.accepts_delays_and_conditions:
                    requests.put(payload)
                requests.put(None)
                ack: producer_pb2.ProduceStreamAck | None = next(events).ack if is_sent else None
                # A stream that is not read to its end is reset, and servers limit the rate of resets.
                with suppress(grpc.RpcError):
                    next(events, None)
        except grpc.RpcError as status:
            error = self.failed(link, status)
            error.maybe_written = is_sent
            raise error from None
        except StopIteration:
            raise Error("CONNECTION_FAILED", f"{link.name}: the stream has ended", True, is_sent) from None
        except ValueError:
            # Another thread has closed the channel.
            self.check_usable()
            raise
        finally:
            requests.put(None)
        if ack is None and has_ids:
            raise Error("UNSUPPORTED", f"{link.name}: message ids need a broker of version 0.11")
        if ack is None:
            raise Error("UNSUPPORTED", f"{link.name}: delays and expected offsets need a broker of version 0.10")
        if ack.HasField("error"):
            raise from_ack(ack.error)
        return ack.response.SerializeToString()

    def subscribe(self, requests: Iterator[group_pb2.SubscribeRequest]) -> tuple[Link, Any]:
        """Opens a Subscribe stream. Returns its link, and gRPC's iterator of events, which has `cancel`."""
        link = self.link()
        encode, decode = group_pb2.SubscribeRequest.SerializeToString, group_pb2.SubscribeResponse.FromString
        call = link.channel.stream_stream("/thalweg.v1.GroupService/Subscribe", encode, decode)
        return link, call(requests, metadata=self.metadata())

    def work(self, requests: Iterator[queue_pb2.WorkRequest]) -> tuple[Link, Any]:
        """Opens a Work stream. Returns the same as `subscribe`."""
        link = self.link()
        encode, decode = queue_pb2.WorkRequest.SerializeToString, queue_pb2.WorkResponse.FromString
        call = link.channel.stream_stream("/thalweg.v1.QueueService/Work", encode, decode)
        return link, call(requests, metadata=self.metadata())

    def close(self) -> None:
        """Closes the connection. Later calls fail."""
        with self._lock:
            self._is_closed = True
            if self._current:
                self._current.channel.close()
        if self._has_connected:
            note_closed_channel()
        clock.users.discard(self)
        self.failures.flush()


_connections: weakref.WeakSet[Connection] = weakref.WeakSet()
_inherited: list[Link] = []


def _reset_all() -> None:
    for connection in _connections:
        connection._reset()


after_fork(_reset_all)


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


def _check_plaintext(addresses: Sequence[str], options: ClientOptions) -> None:
    """Refuses to send a token over a network without TLS, unless the application allows that."""
    by_variable = os.environ.get("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS") == "true"
    remote = next((one for one in addresses if not is_loopback(one)), None)
    if remote and not options.get("allow_plaintext_credentials", by_variable):
        raise ValueError(
            f"without TLS, everyone on the network to {remote} could read the token; set tls=True or tls_ca_file, "
            "or accept that with allow_plaintext_credentials=True or THALWEG_ALLOW_PLAINTEXT_CREDENTIALS=true"
        )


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
