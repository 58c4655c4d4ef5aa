"""Replaces the data of a `dev` server with an older copy."""

import shutil
import signal
from collections.abc import Callable

from .trial import Trial


class Backup:
    """Each method waits for the trials of all libraries, and restarts the server with the signal."""

    def __init__(self, trial: Trial, how: signal.Signals = signal.SIGTERM) -> None:
        self._trial, self._how, self._data = trial, how, trial.cluster.data
        self._copy = self._data.with_name(f"{self._data.name}-copy")
        trial.stack.callback(shutil.rmtree, self._copy, ignore_errors=True)

    def erase(self) -> None:
        """Removes the server's data."""
        self._restart(lambda: shutil.rmtree(self._data))

    def save(self) -> None:
        """Copies the server's data."""
        self._restart(lambda: shutil.copytree(self._data, self._copy))

    def restore(self) -> None:
        """Gives the server the copy."""

        def replace() -> None:
            shutil.rmtree(self._data)
            self._copy.rename(self._data)

        self._restart(replace)

    def _restart(self, change: Callable[[], object]) -> None:
        server = self._trial.cluster.servers["dev"]

        def restart() -> None:
            server.stop(self._how)
            change()
            server.restart()

        self._trial.together(restart)
