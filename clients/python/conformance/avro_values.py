"""The values of the job `avro`."""

from datetime import date, datetime
from decimal import Decimal

KINDS = {
    "decimal": Decimal,
    "bytes": str.encode,
    "instant": datetime.fromisoformat,
    "date": date.fromisoformat,
    "float": float,
}


def value_of(line: dict[str, str]) -> dict[str, object]:
    return {"a": KINDS[line["kind"]](line["text"])}
