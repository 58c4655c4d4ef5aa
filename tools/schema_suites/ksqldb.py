"""Registers the schemas in ksqlDB's saved query plans. Kafka Connect's converters have written most of them."""

import json
import os
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from servers import dev

PLANS = "ksqldb-functional-tests/src/test/resources/historical_plans"


def schemas_of(plan: Path) -> Iterator[dict[str, Any]]:
    """The schemas of the topics before and after a query, each with its format and its references."""
    case = json.loads(plan.read_text())["testCase"]
    # The result of a query does not repeat the references of its input.
    references = [used for topic in case.get("topics", []) for used in topic.get("valueSchemaReferences") or []]
    for topic in case.get("topics", []) + case.get("post", {}).get("topics", {}).get("topics", []):
        for part in ("key", "value"):
            if schema := topic.get(f"{part}Schema"):
                form = topic[f"{part}Format"]
                name = form["format"] if isinstance(form, dict) else form
                # These plans describe plain JSON, which uses no registry, with a schema in Avro.
                if name == "JSON" and plan.match("serdes_*_JSON/[56].*/spec.json"):
                    name = "AVRO"
                yield {"format": name.removesuffix("_SR"), "schema": schema, "references": references}


def register(url: str, subject: str, saved: dict[str, Any]) -> None:
    """Registers a schema after its references."""
    references = []
    for index, used in enumerate(saved.get("references", [])):
        register(url, f"{subject}-{index}", used)
        references.append({"name": used["name"], "subject": f"{subject}-{index}", "version": 1})
    text = saved["schema"] if saved["format"] == "PROTOBUF" else json.dumps(saved["schema"])
    body = {"schemaType": saved["format"], "schema": text, "references": references}
    urllib.request.urlopen(f"{url}/subjects/{subject}/versions", json.dumps(body).encode()).close()


def ksqldb(binary: Path) -> None:
    """All schemas must be accepted."""
    checkout = os.environ.get("KSQLDB") or sys.exit("set KSQLDB to a checkout of confluentinc/ksql")
    plans = sorted(Path(checkout, PLANS).rglob("spec.json"))
    distinct = {json.dumps(saved): (plan, saved) for plan in plans for saved in schemas_of(plan)}
    failures = []
    with dev(binary, "--http-listen=127.0.0.1:0") as cluster:
        url = cluster.http_url().rstrip("/")
        for number, (plan, saved) in enumerate(distinct.values()):
            try:
                register(url, str(number), saved)
            except urllib.error.HTTPError as error:
                failures.append(f"{plan}: {error.read().decode()}")
    if failures or not distinct:
        sys.exit("\n".join([f"failed: {len(failures)} of {len(distinct)} schemas", *failures]))
    print(f"ok: all {len(distinct)} schemas of ksqlDB's plans are accepted")
