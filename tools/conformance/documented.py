"""Runs the workers that the documentation shows."""

import os
import re
import select
import subprocess
import tempfile
from pathlib import Path

from .drivers import ROOT, WAIT_LIMIT, Failure
from .queues import create, wait_for_counts
from .trial import Trial, expect

PAGES = {
    "python": ["clients/python/README.md", "docs/guides/queues.md"],
    "asyncio": ["clients/python/README.md"],
    "go": ["clients/go/README.md"],
    "typescript": ["clients/typescript/README.md"],
}


def source_of(trial: Trial, page: str) -> str:
    """Returns the page's worker for the library, with the trial's queue and topic."""
    blocks = re.findall(r"```(?:python|go|js)\n(.*?)```", (ROOT / page).read_text(), re.DOTALL)
    [source] = (one for one in blocks if '"mailers"' in one and ("asyncio" in one) == (trial.library == "asyncio"))
    return re.sub('"mailers"|"mails"', f'"{trial.name}"', source)


def command_of(trial: Trial, source: str) -> list[str]:
    """Returns the command that runs a program. Node.js finds the library only from the library's folder."""
    if trial.library == "typescript":
        return ["env", "-C", str(ROOT / "clients/typescript"), "node", "--input-type=module", "--eval", source]
    if trial.library == "go":
        folder = Path(trial.stack.enter_context(tempfile.TemporaryDirectory()))
        (folder / "main.go").write_text(source)
        subprocess.run(["go", "build", "-o", folder / "main", folder / "main.go"], cwd=ROOT / "clients/go", check=True)
        return [str(folder / "main")]
    return [*trial.command[:-1], "-c", source]


def documented_workers(trial: Trial) -> None:
    """Each documented worker finishes and acknowledges its running job after SIGTERM, and exits with code 0."""
    create(trial, {})
    # The handlers print the value. It does not fit into a pipe, so they run until it is read.
    value = "x" * 500_000
    variables = os.environ | {"THALWEG_BOOTSTRAP": trial.stage.address}
    for page in PAGES.get(trial.library, []):
        trial.fill([value])
        worker = subprocess.Popen(command_of(trial, source_of(trial, page)), env=variables, stdout=subprocess.PIPE)
        trial.stack.callback(worker.kill)
        assert worker.stdout
        if not select.select([worker.stdout], [], [], WAIT_LIMIT)[0]:
            raise Failure(f"the worker of {page} prints nothing")
        worker.terminate()
        printed, _ = worker.communicate(timeout=WAIT_LIMIT)
        expect((worker.returncode, printed[-2:]), (0, b"x\n"), f"the exit code and the output of {page}")
        wait_for_counts(trial)
