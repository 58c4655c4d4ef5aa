"""The parts of tools/check-monitoring."""

import subprocess
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]


@cache
def tool(name: str) -> str:
    """Returns the path of a program, and installs it if necessary."""
    return subprocess.check_output([ROOT / "tools/tool", name], text=True).strip()
