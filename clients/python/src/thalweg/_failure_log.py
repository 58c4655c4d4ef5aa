"""Logs the records that fail while nobody waits for them."""

import threading
import time

from ._environment import has_program_ended, start_thread
from ._errors import Error, log
from ._waiting import STEP

# The least seconds between two lines.
_INTERVAL = 5.0


class FailureLog:
    """Logs the first failure at once, and then one line with a count for each interval."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._count, self._last = 0, ""
        self._is_pausing = False

    def add(self, count: int, topic: str, error: Error) -> None:
        """Notes failed records."""
        with self._lock:
            self._count, self._last = self._count + count, f"{topic}: {error}"
            if self._is_pausing:
                return
            self._is_pausing = True
        self.flush()
        # The process waits for this thread, so the last line is not lost.
        if not start_thread("log", self._pause):
            self._is_pausing = False

    def flush(self) -> None:
        """Logs the failures since the last line."""
        with self._lock:
            count, self._count = self._count, 0
        if count:
            log.error("%d record(s) failed, the last one for %s", count, self._last)

    def _pause(self) -> None:
        while True:
            for _ in range(round(_INTERVAL / STEP)):
                time.sleep(STEP)
                if not threading.current_thread().daemon and has_program_ended():
                    self._is_pausing = False
                    return self.flush()
            with self._lock:
                self._is_pausing = self._count > 0
                if not self._is_pausing:
                    return
            self.flush()
