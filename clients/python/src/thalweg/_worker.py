"""The worker of a queue."""

import inspect
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Self

from ._durations import Timeout
from ._handling import IS_ASYNCHRONOUS, check_finished, check_handler
from ._records import Job
from ._tracing import note_result, traced
from ._waiting import deadline_in
from ._work_stream import WorkStream


class Worker:
    """Handles the records of a queue, and renews their locks meanwhile. It runs once."""

    def __init__(self, stream: WorkStream) -> None:
        self._stream = stream
        # The threads that call the handler.
        self._threads: set[int] = set()
        self._thread_count = 1

    def run(self, handler: Callable[[Job], object], *, concurrency: int = 1) -> None:
        """Calls the handler for each job until `stop`, in `concurrency` threads. The caller's thread is one of them.

        If the handler returns, the record is accepted. After an exception, the queue delivers the record again, or
        the record is dead if that was its last delivery. `Reject` makes it dead at once, and `Retry` chooses the pause.
        With `Snooze`, the delivery does not count. SystemExit is a failure too, and also ends the worker.

        A thread cannot be interrupted, so a long handler should use `Job.timeout` or `Job.raise_if_cancelled`. If it
        runs on after the timeout, a new thread takes the next jobs, and this job's next delivery.

        Ctrl-C stops the worker, and raises KeyboardInterrupt when the running jobs are finished. A second Ctrl-C
        interrupts the caller's thread.
        """
        check_handler(handler)
        if inspect.iscoroutinefunction(handler):
            raise TypeError(IS_ASYNCHRONOUS)
        with _deferred_interrupt(self.stop):
            self._stream.start(concurrency)
            try:
                self._add_threads(handler)
                self._stream.on_change = lambda: self._add_threads(handler)
                self._work(handler)
            finally:
                self.close()

    def _add_threads(self, handler: Callable[[Job], object]) -> None:
        while self._thread_count < self._stream.capacity():
            self._thread_count += 1
            threading.Thread(target=self._work, args=[handler], name="thalweg-handler", daemon=True).start()

    def _work(self, handler: Callable[[Job], object]) -> None:
        stream, lock = self._stream, None
        self._threads.add(threading.get_ident())
        try:
            while lock := stream.take():
                try:
                    with traced([lock.job], stream.group, stream.server) as span:
                        result = handler(lock.job)
                        note_result(span, result)
                except Exception as cause:  # noqa: BLE001 (each failure of the application is an outcome)
                    stream.finish(lock, cause)
                else:
                    check_finished(result)
                    stream.finish(lock, result)
        except BaseException as failure:  # noqa: BLE001 (`close` raises it)
            stream.fail(failure, lock)
        finally:
            self._threads.remove(threading.get_ident())

    def stop(self) -> None:
        """Asks the worker to finish its running jobs, and to give back the others. A signal handler may call this."""
        self._stream.stop()

    def close(self, timeout: Timeout | None = None) -> None:
        """Stops the worker and waits until it has left, at most for `timeout`. A handler must use `stop`."""
        if threading.get_ident() in self._threads:
            self.stop()
            raise RuntimeError("a handler or a signal handler cannot wait for its worker; call worker.stop()")
        self._stream.close(deadline_in(timeout))

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


@contextmanager
def _deferred_interrupt(stop: Callable[[], None]) -> Iterator[None]:
    """Lets the first Ctrl-C call `stop`, and raises it at the end. An application's own signal handler stays."""
    is_interrupted = False

    def interrupt(*_: object) -> None:
        nonlocal is_interrupted
        is_interrupted = True
        signal.signal(signal.SIGINT, signal.default_int_handler)
        stop()

    is_main = threading.current_thread() is threading.main_thread()
    if is_main and signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, interrupt)
    try:
        yield
    finally:
        if signal.getsignal(signal.SIGINT) is interrupt:
            signal.signal(signal.SIGINT, signal.default_int_handler)
    if is_interrupted:
        raise KeyboardInterrupt
