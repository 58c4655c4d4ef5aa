"""Compares the failures of a suite with tests/schemas/differences.toml."""

import re
import sys
import tomllib

from .tools import SOURCES


def expect_listed(suite: str, failures: list[str], summary: str) -> None:
    """Exits unless each failure is listed for the suite, and each listed pattern matches a failure."""
    listed = tomllib.loads((SOURCES / "differences.toml").read_text()).get(suite, [])
    patterns = [pattern for difference in listed for pattern in difference["cases"]]
    unexpected = [one for one in failures if not any(re.search(pattern, one) for pattern in patterns)]
    unused = [pattern for pattern in patterns if not any(re.search(pattern, one) for one in failures)]
    if unexpected or unused:
        sys.exit("\n".join([*unexpected, f"failed: {summary}; patterns without a failure: {unused}"]))
    print(f"ok: {summary}; any others differ for the listed reasons")
