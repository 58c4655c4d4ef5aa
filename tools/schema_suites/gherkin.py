"""Runs the scenarios of axonops/axonops-schema-registry."""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

from servers import dev

from .tools import SOURCES, TOOLS


def gherkin(binary: Path) -> None:
    """Runs the scenarios that are meant for Confluent's registry. Exactly those of differences.toml must fail."""
    listed = tomllib.loads((SOURCES / "differences.toml").read_text())["difference"]
    with dev(binary, "--http-listen=127.0.0.1:0") as cluster:
        variables = {"BDD_BACKEND": "confluent", "BDD_REGISTRY_URL": cluster.http_url().rstrip("/")}
        command = ["go", "test", "-count=1", "-tags=bdd", "-timeout=30m", "-v", "-run=^TestFeatures$", "./tests/bdd"]
        folder, environment = os.environ["AXONOPS"], os.environ | variables
        output = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=False)
    TOOLS.mkdir(parents=True, exist_ok=True)
    (TOOLS / "gherkin.log").write_text(output.stdout + output.stderr)
    results = re.findall(r"^ +--- (PASS|FAIL): TestFeatures/(.+) \([\d.]+s\)$", output.stdout, re.MULTILINE)
    failed = {name for result, name in results if result == "FAIL"}
    patterns = [pattern for difference in listed for pattern in difference["scenarios"]]
    unexpected = sorted(name for name in failed if not any(re.search(pattern, name) for pattern in patterns))
    unused = [pattern for pattern in patterns if not any(re.search(pattern, name) for name in failed)]
    if unexpected or unused or not results:
        sys.exit("\n".join([*unexpected, f"failed: see {TOOLS}/gherkin.log; patterns without a failure: {unused}"]))
    print(f"ok: {len(results) - len(failed)} scenarios pass, and {len(failed)} differ for the listed reasons")
