"""Registers public and generated JSON Schemas, and writes valid and invalid records with them."""

import json
import os
import re
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from servers import Cluster, dev

from .differences import expect_listed
from .tools import SOURCES, TOOLS, environment, install

DRAFTS = {
    "draft4": "http://json-schema.org/draft-04/schema#",
    "draft6": "http://json-schema.org/draft-06/schema#",
    "draft7": "http://json-schema.org/draft-07/schema#",
    "draft2019-09": "https://json-schema.org/draft/2019-09/schema",
    "draft2020-12": "https://json-schema.org/draft/2020-12/schema",
}
# Refusals that say nothing about the value.
UNDECIDED = "too complex|too many steps|the pattern .* is not valid|cannot check"


@dataclass
class Group:
    """A schema, as a text or as a file that can use others, and its cases."""

    name: str
    schema: str | Path
    # The name, the JSON, and whether it is valid. With None, it only has to get a verdict.
    cases: list[tuple[str, str, bool | None]]


def post(url: str, body: bytes) -> tuple[bool, str]:
    """Returns whether the request has succeeded, and the answer."""
    try:
        with urllib.request.urlopen(url, body) as response:
            return True, response.read().decode()
    except urllib.error.HTTPError as error:
        return False, error.read().decode()


def register(cluster: Cluster, url: str, schema: str | Path) -> tuple[bool, str]:
    """Adds a version to the subject of the topic `json`."""
    if isinstance(schema, str):
        body = json.dumps({"schemaType": "JSON", "schema": schema})
        return post(f"{url}/subjects/json-value/versions", body.encode())
    command = [str(cluster.binary), "--bootstrap", cluster.bootstrap, "--output=json", "schema", "register"]
    done = subprocess.run([*command, "json-value", schema], capture_output=True, text=True, check=False)
    return done.returncode == 0, done.stderr if done.returncode else done.stdout


def faults(url: str, group: Group, schema_id: int) -> Iterator[str]:
    """The cases of a group that get the wrong verdict."""
    for name, value, expected in group.cases:
        is_taken, answer = post(f"{url}/topics/json/records", schema_id.to_bytes(5) + value.encode())
        is_refused = "does not fit" in answer and not re.search(UNDECIDED, answer)
        if is_taken == is_refused or expected not in (None, is_taken):
            yield f"{group.name}: {name}: {'accepted' if is_taken else answer}"


def run(binary: Path, suite: str, groups: Iterable[Group], checks_formats: bool = False) -> None:
    """Exactly the cases that differences.toml lists for this suite must fail."""
    failures: list[str] = []
    refusals: list[str] = []
    schemas = cases = 0
    with dev(binary, "--http-listen=127.0.0.1:0") as cluster:
        url = cluster.http_url().rstrip("/")
        formats = "--config schema.validation.formats=true" if checks_formats else ""
        cluster.run(f"topic create json --partitions 1 --config value.schema.validation=full {formats}")
        cluster.run("schema configure --compatibility none")
        for group in groups:
            is_registered, answer = register(cluster, url, group.schema)
            if is_registered:
                schemas += 1
                cases += len(group.cases)
                failures.extend(faults(url, group, json.loads(answer)["id"]))
            else:
                refusals.append(f"{group.name}: not registered: {' '.join(answer.split())}")
    summary = f"{schemas} of {schemas + len(refusals)} schemas, and {cases - len(failures)} of their {cases} cases"
    if not cases:
        sys.exit(f"failed: {summary}")
    expect_listed(suite, refusals + failures, summary)


def checkout(variable: str, repository: str) -> Path:
    """The folder that a variable names."""
    return Path(os.environ.get(variable) or sys.exit(f"set {variable} to a checkout of {repository}"))


def official_groups(files: str = "*.json") -> Iterator[Group]:
    """The cases of the specification's own suite. It leaves the draft to the folder, so `$schema` is added."""
    tests = checkout("JSON_SCHEMA_TESTS", "json-schema-org/JSON-Schema-Test-Suite") / "tests"
    for draft, address in DRAFTS.items():
        for path in sorted((tests / draft).glob(files)):
            for group in json.loads(path.read_text()):
                schema = group["schema"]
                text = json.dumps({"$schema": address} | schema if isinstance(schema, dict) else schema)
                cases = [(test["description"], json.dumps(test["data"]), test["valid"]) for test in group["tests"]]
                yield Group(f"{draft}/{path.stem}: {group['description']}", text, cases)


def store_groups() -> Iterator[Group]:
    """SchemaStore's schemas, with its valid and invalid examples."""
    source = checkout("SCHEMASTORE", "SchemaStore/schemastore") / "src"
    for path in sorted(source.glob("schemas/json/*.json")):
        group = Group(path.stem, path, [("an empty object", "{}", None)])
        for folder, is_valid in (("test", True), ("negative_test", False)):
            examples = sorted((source / folder / path.stem).glob("*.json"))
            group.cases.extend((example.name, example.read_text("utf-8-sig"), is_valid) for example in examples)
        yield group


def printed_groups(*command: str | Path) -> Iterator[Group]:
    """Runs a program that prints lines with a name, a schema, a valid value and an invalid one."""
    for line in subprocess.check_output(command).splitlines():
        name, schema, valid, invalid = json.loads(line)
        cases: list[tuple[str, str, bool | None]] = [("valid", json.dumps(valid), True)]
        yield Group(name, json.dumps(schema), [*cases, ("invalid", json.dumps(invalid), False)])


def generated_groups() -> Iterator[Group]:
    """Common types of pydantic and zod."""
    python = environment("pydantic", sys.executable, ["pydantic==2.14.4"])
    yield from printed_groups(python, SOURCES / "pydantic_types.py")
    folder = TOOLS / "zod"
    install(folder, ["npm", "install", "--silent", "--ignore-scripts", "--prefix", folder, "zod@4.7.4"])
    yield from printed_groups("env", f"NODE_PATH={folder}/node_modules", "node", SOURCES / "zod_types.cjs")


def jsonschema(binary: Path) -> None:
    """Runs the required cases of JSON-Schema-Test-Suite."""
    run(binary, "jsonschema", official_groups())


def schemastore(binary: Path) -> None:
    """Runs the examples of SchemaStore, which checks formats."""
    run(binary, "schemastore", store_groups(), checks_formats=True)


def generators(binary: Path) -> None:
    """Runs the schemas of pydantic and zod. Some of the invalid values only break a format."""
    groups = list(generated_groups())
    run(binary, "generators", [Group(group.name, group.schema, group.cases[:1]) for group in groups])
    run(binary, "generators-with-formats", groups, checks_formats=True)


def patterns(binary: Path) -> None:
    """Compares random patterns with Node.js."""
    run(binary, "patterns", printed_groups("node", SOURCES / "patterns.cjs", "2000"))
