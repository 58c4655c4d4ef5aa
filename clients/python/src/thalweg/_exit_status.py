"""Makes the exit status of the process non-zero when the program has ended already."""

import functools
import io
import os
import sys
from collections.abc import Callable
from typing import Any, NoReturn, TextIO

# The status with which Python ends if the last flush of a standard stream fails.
_FAILED = 120


class _FailingStream:
    """Behaves like the stream that it wraps, except that a flush by the interpreter itself fails afterwards."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    def flush(self) -> None:
        """Flushes the stream. Fails unless Python code has called it."""
        self._stream.flush()
        if sys._getframe().f_back is None:
            raise OSError("records were not written")


def fail_at_exit() -> None:
    """Lets the process end with status 120. Call it from a function of `atexit`.

    Python ignores `sys.exit` there, and `os._exit` would skip the other functions and the finalizers. But if the last
    flush of a standard stream fails, Python still runs all of them, and then exits with 120, as `sys.exit` documents.
    """
    sys.stderr = _FailingStream(sys.stderr or io.StringIO())


@functools.cache
def check_at_child_exit(has_failed: Callable[[], bool]) -> None:
    """Lets a forked child of multiprocessing end with status 120 if the check returns true. Repeats have no effect.

    Such a child ends with `os._exit`, after its threads and finalizers. No hook of Python can change the status by
    then, so this wraps `os._exit`. The program's own calls of `os._exit` still end the process immediately.
    """
    exit_now = os._exit

    def exit_after_check(status: int) -> NoReturn:
        try:
            caller = sys._getframe(1).f_globals["__name__"]
            if caller.startswith("multiprocessing.") and has_failed():
                status = _FAILED
        finally:
            exit_now(status)

    os._exit = exit_after_check
