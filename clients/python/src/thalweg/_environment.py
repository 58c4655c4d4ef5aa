"""What depends on the process around the client: forks, green threads and proxy variables."""

import functools
import ipaddress
import os
import signal
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from urllib.parse import urlsplit

from ._errors import Error

_has_inherited_grpc = False


class _RunningCalls:
    """Lets a fork wait up to a second for unary calls. gRPC can crash in a child that was forked during one."""

    def __init__(self) -> None:
        self._reset()
        if hasattr(os, "register_at_fork"):
            os.register_at_fork(before=self._drain, after_in_parent=self._resume, after_in_child=self._reset)

    def _reset(self) -> None:
        self._lock = threading.RLock()
        self._changed = threading.Condition(self._lock)
        self._calls = self._forks = 0

    def _drain(self) -> None:
        with self._changed:
            self._forks += 1
            self._changed.wait_for(lambda: not self._calls, 1)

    def _resume(self) -> None:
        with self._changed:
            self._forks -= 1
            self._changed.notify_all()

    def __enter__(self) -> None:
        with self._lock:
            while self._forks:
                self._changed.wait()
            self._calls += 1

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._calls -= 1
            if self._forks:
                self._changed.notify_all()


@functools.cache
def running_calls() -> _RunningCalls:
    """Returns the block for a unary call. It is made at the first call, when gevent has patched the locks."""
    return _RunningCalls()


def has_program_ended() -> bool:
    """Whether the process waits only for threads of this library. Its daemon threads may still run."""
    return not threading.main_thread().is_alive() and not any(
        one.is_alive() and not one.daemon and not one.name.startswith("thalweg-") for one in threading.enumerate()
    )


def start_thread(name: str, work: Callable[[], object]) -> bool:
    """Starts a thread for which the process waits, unless the program has ended. Returns false if that is too late."""
    try:
        threading.Thread(target=work, name=f"thalweg-{name}", daemon=has_program_ended()).start()
    except RuntimeError:
        return False
    return True


def is_multiprocessing_child() -> bool:
    """Whether multiprocessing has started this process."""
    multiprocessing = sys.modules.get("multiprocessing")
    return bool(multiprocessing and multiprocessing.parent_process())


def before_termination(last_step: Callable[[], object]) -> None:
    """In a process without a handler for SIGTERM, runs the step before that signal ends the process.

    The end of `with Pool()` sends it to workers that have only just returned their results.
    """
    if signal.getsignal(signal.SIGTERM) != signal.SIG_DFL:
        return

    def terminate(*_: object) -> None:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        try:
            last_step()
        finally:
            signal.raise_signal(signal.SIGTERM)

    # Only the main thread can do this.
    with suppress(ValueError):
        signal.signal(signal.SIGTERM, terminate)


def note_inherited_channel() -> None:
    """Notes that the process was forked while its parent had a channel."""
    global _has_inherited_grpc
    _has_inherited_grpc = True


def prepare_grpc() -> None:
    """Call it before each new channel. Fails where gRPC would crash or hang."""
    if _has_inherited_grpc and (cause := _why_not_after_fork()):
        advice = "close the client before the fork, or start processes with the method spawn or forkserver"
        raise Error("UNSUPPORTED", f"this process was forked while a client was connected, and {cause}. Or {advice}")
    if (patcher := sys.modules.get("eventlet.patcher")) and patcher.is_monkey_patched("thread"):
        raise Error("UNSUPPORTED", "gRPC blocks all green threads of eventlet; use gevent, asyncio or threads")
    if uses_gevent():
        _prepare_gevent()


def _why_not_after_fork() -> str | None:
    if uses_gevent():
        return "gRPC cannot go on under gevent then. Start gunicorn without --preload"
    if os.environ.get("GRPC_ENABLE_FORK_SUPPORT", "1").lower() in ("0", "false"):
        return "gRPC cannot go on then. Unset GRPC_ENABLE_FORK_SUPPORT"
    return None


def uses_gevent() -> bool:
    """Whether gevent has patched the standard library."""
    monkey = sys.modules.get("gevent.monkey")
    return bool(monkey and monkey.is_module_patched("threading"))


@functools.cache
def _prepare_gevent() -> None:
    from grpc.experimental import gevent

    gevent.init_gevent()


def proxy_for(address: str) -> str | None:
    """Returns the proxy through which gRPC reaches an address, without its password. Loopback has none."""
    host = address.rpartition(":")[0].strip("[]").lower()
    url = next((os.environ[name] for name in ("grpc_proxy", "https_proxy", "http_proxy") if name in os.environ), "")
    exempt = [one.strip().lower() for one in os.environ.get("no_grpc_proxy", os.environ.get("no_proxy", "")).split(",")]
    if not url.startswith("http://") or f".{host}".endswith(".localhost") or any(_is_in(host, one) for one in exempt):
        return None
    if any(_is_in(host, network) for network in ("127.0.0.0/8", "0.0.0.0/32", "::1/128", "::/128")):
        return None
    return urlsplit(url).netloc.rpartition("@")[2]


def is_loopback(address: str) -> bool:
    """Whether traffic to HOST:PORT stays on this machine. Names other than localhost can have any address."""
    host = address.rpartition(":")[0].strip("[]").lower()
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _is_in(host: str, suffix_or_network: str) -> bool:
    with suppress(ValueError):
        return ipaddress.ip_address(host) in ipaddress.ip_network(suffix_or_network, strict=False)
    return bool(suffix_or_network) and host.endswith(suffix_or_network)
