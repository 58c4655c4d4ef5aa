"""Connections to brokers, credentials, and the retries of unary calls."""

import os
import random
import re
import threading
import time
import weakref
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from datetime import timedelta
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any, NamedTuple

import grpc
from google.protobuf.message import Message

from ._durations import to_seconds
from ._environment import (
    is_loopback,
    note_inherited_channel,
    prepare_grpc,
    proxy_for,
    running_calls,
    start_thread,
    uses_gevent,
)
from ._errors import Error, copy, from_status, log
from ._failure_log import FailureLog
from ._options import ClientOptions, check_names
from ._tracing import server_attributes
from ._waiting import STEP, Cancelled, after_fork, cancellation, clock, now, sleep_until, wait
from .v1 import cluster_pb2, group_pb2, queue_pb2

Headers = tuple[tuple[str, str], ...]

# The time limit for one attempt of a call, in seconds.
_ATTEMPT_TIMEOUT = 20.0
# A call that has failed for this many seconds logs a warning.
_WARN_AFTER = 3.0
# With this header, a call in which some items fail has a response. So the library must check the error of each item.
_ITEM_ERRORS = ("thalweg-item-errors", "in-response")
# The seconds between two lookups of the brokers, their time limit, and the most brokers that one of them asks.
_LOOKUP_INTERVAL = 5.0
_LOOKUP_TIMEOUT = 2.0
_LOOKUP_BROKERS = 8
# No topic can have this name, so the answer has only the brokers.
_ONLY_BROKERS = cluster_pb2.MetadataRequest(topics=["(none)"]).SerializeToString()
_METADATA = "/thalweg.v1.ClusterService/Metadata"
_ADDRESS = re.compile(r"[^/\s]+:\d+")
_ADDRESS_FAULTS = ("CONNECTION_FAILED", "SHUTTING_DOWN")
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
    name: str
    """The address, and the proxy if there is one."""
    channel: grpc.Channel
    methods: dict[str, grpc.UnaryUnaryMultiCallable[bytes, bytes]]
    """The unary methods that were called. They are kept, because creating one is slow."""


class Connection:
    """Sends all calls to one address, and moves to the next address when that one fails.

    A thread looks up the cluster's brokers. If no configured address answers, it moves to a broker that does.
    """

    def __init__(self, addresses: str | Sequence[str] | None, options: ClientOptions) -> None:
        check_names(options, ClientOptions)
        if addresses is None:
            addresses = os.environ.get("THALWEG_BOOTSTRAP") or "127.0.0.1:9292"
        self._addresses = [one.strip() for one in (addresses.split(",") if isinstance(addresses, str) else addresses)]
        if not self._addresses or not all(map(_ADDRESS.fullmatch, self._addresses)):
            raise ValueError(f"each address must be HOST:PORT: {addresses!r}")
        self.server = server_attributes(self._addresses[0])
        """The attributes that name the cluster in spans."""
        self.timeout = to_seconds("timeout", options.get("timeout", timedelta(seconds=30)))
        self._credentials = _tls(options)
        self._token = _token(options)
        self._needs_loopback = bool(self._token) and not self._credentials and not _allows_plaintext(options)
        if self._needs_loopback:
            _check_loopback(self._addresses)
        self._addresses = list(dict.fromkeys(self._addresses))
        self._address = self._addresses[0]
        self._cluster_id = ""
        self._last_answered = self._address
        self._brokers: list[str] = []
        self._current: Link | None = None
        self._is_closed = self._has_connected = False
        self._has_green_locks = uses_gevent()
        self.last_failure: Error | None = None
        """The newest failure of any call."""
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
        self._lookup_due: threading.Event | None = None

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
                self._current = self._open(self._address)
            if not self._lookup_due:
                self._lookup_due = threading.Event()
                work = partial(_keep_looking_up, weakref.ref(self), self._lookup_due)
                with suppress(RuntimeError):
                    threading.Thread(target=work, name="thalweg-brokers", daemon=True).start()
            return self._current

    def _open(self, address: str) -> Link:
        proxy = proxy_for(address)
        options = [*_CHANNEL_OPTIONS, ("grpc.enable_http_proxy", int(bool(proxy)))]
        channel = (
            grpc.secure_channel(f"dns:///{address}", self._credentials, options)
            if self._credentials
            else grpc.insecure_channel(f"dns:///{address}", options)
        )
        return Link(address, f"{address} through the proxy {proxy}" if proxy else address, channel, {})

    def ask_others(
        self, request: cluster_pb2.MetadataRequest, timeout: float
    ) -> dict[str, cluster_pb2.MetadataResponse]:
        """Asks the other addresses for metadata. Returns the answers within `timeout`, by address."""
        # Behind a load balancer, the brokers' own addresses may be closed.
        addresses = self._addresses if self._address in self._addresses else self._candidates()
        others = [one for one in addresses if one != self._address]
        return self._ask(others, request.SerializeToString(), self.metadata, timeout)

    def _ask(
        self, addresses: list[str], request: bytes, headers: Callable[[], Headers], timeout: float
    ) -> dict[str, cluster_pb2.MetadataResponse]:
        answers: dict[str, cluster_pb2.MetadataResponse] = {}
        ended: list[str] = []

        def ask(address: str) -> None:
            try:
                with suppress(grpc.RpcError, Error), running_calls(), self._open(address).channel as channel:
                    answers[address] = _metadata(channel, request, headers(), timeout)
            finally:
                ended.append(address)

        started = sum(start_thread("lookup", partial(ask, address)) for address in addresses)
        sleep_until(lambda: len(ended) == started, now() + timeout)
        return {address: answers[address] for address in addresses if address in answers}

    def _candidates(self) -> list[str]:
        """Returns the current address, the configured ones, and those of some brokers."""
        brokers = self._brokers
        some = random.sample(brokers, min(len(brokers), _LOOKUP_BROKERS))
        return list(dict.fromkeys([self._address, *self._addresses, self._last_answered, *some]))

    def _look_up_brokers(self) -> None:
        """Renews the list of brokers. Moves to another address if the current one does not lead to the cluster."""

        def headers() -> Headers:
            return _ITEM_ERRORS, *self._authorization()

        link, sent = self.link(), headers()
        try:
            with running_calls():
                answer = _metadata(link.channel, _ONLY_BROKERS, sent, _LOOKUP_TIMEOUT)
            if self._cluster_id in ("", answer.cluster_id):
                return self._learn(link.address, answer)
        except grpc.RpcError as status:
            if from_status(status, link.name).code not in _ADDRESS_FAULTS:
                return
            with self._lock:
                # In its backoff, the channel would fail the application's next call even if the broker is back.
                if self._current is link:
                    self._current = None
        if self._is_closed or not self._cluster_id:
            return
        answers = self._ask(self._candidates(), _ONLY_BROKERS, headers, _LOOKUP_TIMEOUT)
        ids = {address: answer.cluster_id for address, answer in answers.items()}
        own = [one for one in ids if ids[one] == self._cluster_id]
        # The cluster was replaced if its last address and a configured one lead to the same new cluster.
        new = [one for one in ids if one in self._addresses and ids[one] == ids.get(self._last_answered)]
        if address := next(iter(own or new), None):
            if not own:
                log.warning("%s now belongs to the new cluster %s; continuing there", address, ids[address])
            self._learn(address, answers[address])
            self.move_to(address)

    def _learn(self, address: str, answer: cluster_pb2.MetadataResponse) -> None:
        self._last_answered = address
        if answer.cluster_id != self._cluster_id or (answer.brokers and not answer.maybe_outdated):
            brokers = [one.endpoint for one in answer.brokers if _ADDRESS.fullmatch(one.endpoint)]
            self._brokers = [one for one in brokers if not self._needs_loopback or is_loopback(one)]
            self._cluster_id = answer.cluster_id

    def move_to(self, address: str) -> None:
        """Sends further calls to this address. The old channel is closed when its last call has ended."""
        with self._lock:
            if address != self._address:
                self._current, self._address = None, address

    def metadata(self) -> Headers:
        """Returns the headers of a call of the library."""
        return _ITEM_ERRORS, *self.identity()

    def identity(self) -> Headers:
        """Returns the headers of every call. A broker of another cluster refuses them."""
        cluster = [("thalweg-cluster-id", self._cluster_id)] if self._cluster_id else []
        return *cluster, *self._authorization()

    def _authorization(self) -> Headers:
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
            if error.code in _ADDRESS_FAULTS and self._current is link:
                # A failed channel is not used again. It is closed when its last call has ended.
                self._current = None
                if self._address in self._addresses:
                    self._address = self._addresses[(self._addresses.index(self._address) + 1) % len(self._addresses)]
                if self._lookup_due:
                    self._lookup_due.set()
        return error

    def call[Response: Message](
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
        payload = request.SerializeToString()
        began = now()
        failures, maybe_written, has_warned = 0, False, False
        cause: Error | None = None
        while True:
            try:
                return response.FromString(self._attempt(method, payload, deadline))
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
            if self._lookup_due:
                self._lookup_due.set()
            if self._current:
                self._current.channel.close()
        clock.users.discard(self)
        self.failures.flush()


_connections: weakref.WeakSet[Connection] = weakref.WeakSet()
_inherited: list[Link] = []


def _reset_all() -> None:
    for connection in _connections:
        connection._reset()


after_fork(_reset_all)


def _keep_looking_up(reference: weakref.ref[Connection], due: threading.Event) -> None:
    """Looks up the brokers regularly and after a failure, until the connection is closed or unused."""
    while (connection := reference()) and not connection._is_closed:
        # gRPC raises ValueError if the channel is closed.
        with suppress(Error, ValueError):
            connection._look_up_brokers()
        del connection
        time.sleep(STEP)
        due.wait(_LOOKUP_INTERVAL)
        due.clear()


def _metadata(channel: grpc.Channel, request: bytes, headers: Headers, timeout: float) -> cluster_pb2.MetadataResponse:
    call: grpc.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(_METADATA)
    return cluster_pb2.MetadataResponse.FromString(call(request, timeout=timeout, metadata=headers))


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


def _allows_plaintext(options: ClientOptions) -> bool:
    return options.get("allow_plaintext_credentials", os.environ.get("THALWEG_ALLOW_PLAINTEXT_CREDENTIALS") == "true")


def _check_loopback(addresses: Sequence[str]) -> None:
    """Refuses to send a token over a network without TLS."""
    if remote := next((one for one in addresses if not is_loopback(one)), None):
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
