"""Compares our verdicts on random pairs of schemas with those of Avro's Java library."""

import json
import random
import subprocess
import sys
import urllib.request
from pathlib import Path
from typing import Any

from servers import dev

from .tools import java

PAIRS = 3000
PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]


def post(url: str, schema: str) -> Any:
    """Sends a schema, and returns the answer."""
    with urllib.request.urlopen(url, json.dumps({"schema": schema}).encode()) as answer:
        return json.load(answer)


class AvroSchemas:
    """Makes a random schema. Two with the same seed differ only in the few choices that `changes` decides."""

    def __init__(self, seed: int, changes: random.Random) -> None:
        self.seed, self.changes = seed, changes
        self.defined: list[str] = []

    def pick(self, place: str, choices: list[Any]) -> Any:
        """The choice for one place in the schema."""
        source = self.changes if self.changes.random() < 0.04 else random.Random(f"{self.seed}{place}")
        return source.choice(choices)

    def schema(self, place: str, depth: int) -> Any:
        """Any type."""
        simple = ["primitive", "primitive", "enum", "fixed", "name"]
        kind = self.pick(place, simple + (["record"] * 4 + ["union", "union", "array", "map"] if depth else []))
        if kind == "union":
            count = self.pick(place + "n", [1, 2, 3])
            branches = [self.schema(f"{place}u{index}", depth - 1) for index in range(count)]
            flat = [one for branch in branches for one in (branch if isinstance(branch, list) else [branch])]
            return list({self.branch_name(one): one for one in flat}.values())
        if kind in ("array", "map"):
            return {"type": kind, "items" if kind == "array" else "values": self.schema(place + "i", depth - 1)}
        if kind == "name" and self.defined:
            return self.pick(place + "d", self.defined)
        if kind in ("name", "primitive"):
            return self.pick(place + "p", [*PRIMITIVES, {"type": "long", "logicalType": "timestamp-millis"}])
        return self.named(kind, place, depth)

    def named(self, kind: str, place: str, depth: int) -> Any:
        """A record, an enum or a fixed type."""
        name = f"{self.pick(place + 's', ['a', 'b'])}.{self.pick(place + 'x', ['X', 'Y'])}{place}"
        aliases = self.pick(place + "a", [[], [f"X{place}"], [f"a.X{place}", f"b.Y{place}"]])
        named = {"type": kind, "name": name, "aliases": aliases}
        self.defined.append(name)
        if kind == "fixed":
            return named | {"size": self.pick(place + "z", [1, 2])}
        if kind == "enum":
            symbols = {"symbols": self.pick(place + "y", [["A"], ["A", "B"], ["C", "A"]])}
            return named | symbols | dict(self.pick(place + "e", [{}, {"default": "A"}]))
        fields = []
        for index in range(self.pick(place + "c", [1, 2, 3])):
            at = f"{place}f{index}"
            names = [{"name": f"p{index}"}, {"name": f"q{index}"}, {"name": f"r{index}", "aliases": [f"p{index}"]}]
            of_field = self.schema(at, depth - 1)
            default = self.pick(at + "v", [{}, self.default(of_field)])
            fields.append(self.pick(at + "m", names) | {"type": of_field} | default)
        return named | {"fields": fields}

    @staticmethod
    def default(schema: Any) -> dict[str, Any]:
        """The attribute with a valid default for a field of this type. Empty for records and for names."""
        first = schema[0] if isinstance(schema, list) else schema
        values: dict[str, Any] = dict(zip(PRIMITIVES, [None, True, 1, 1, 1.5, 1.5, "", ""], strict=True))
        values |= {"array": [], "map": {}, "enum": "A", "fixed": "x"}
        kind = first if isinstance(first, str) else first["type"]
        return {"default": values[kind]} if kind in values else {}

    @staticmethod
    def branch_name(schema: Any) -> str:
        """A union has one branch with each name."""
        return schema if isinstance(schema, str) else str(schema.get("name", schema["type"]))


def avro(binary: Path) -> None:
    """Compares verdicts with those of SchemaCompatibility, which Confluent's registry uses."""
    changes = random.Random(1)
    pairs = [[json.dumps(AvroSchemas(seed, changes).schema("", 3)) for _ in range(2)] for seed in range(PAIRS)]
    command = java("avro", "AvroVerdicts.java")
    lines = "".join(f"{reader}\n{writer}\n" for reader, writer in pairs)
    verdicts = subprocess.check_output(command, input=lines, text=True).split()
    with dev(binary, "--http-listen=127.0.0.1:0") as cluster:
        url = cluster.http_url().rstrip("/")
        for number, ((reader, writer), verdict) in enumerate(zip(pairs, verdicts, strict=True)):
            if verdict != "invalid":
                post(f"{url}/subjects/{number}/versions", writer)
                ours = post(f"{url}/compatibility/subjects/{number}/versions?verbose=true", reader)
                # Java resolves types also if that changes values, such as long to float.
                problems = [one for one in ours["messages"] if "misreads data" not in one]
                if bool(problems) == (verdict == "COMPATIBLE"):
                    sys.exit(f"failed: Java says {verdict}, and we say {ours}\nreader {reader}\nwriter {writer}")
    counts = {verdict: verdicts.count(verdict) for verdict in ("COMPATIBLE", "INCOMPATIBLE", "invalid")}
    if min(counts["COMPATIBLE"], counts["INCOMPATIBLE"]) < PAIRS / 10:
        sys.exit(f"failed: the pairs are too one-sided: {counts}")
    print(f"ok: the verdicts are those of Avro's Java library: {counts}")
