"""Thalweg's library for Python. `write` stores one record of each format in a file, and `read` checks all."""

import os
import sys
from pathlib import Path

import thalweg
from order_pb2 import Order
from thalweg.testing import make_record

SOURCES = Path(__file__).parent.parent
formats = {
    "avro": ({"id": "ü"}, thalweg.Schema("avro", (SOURCES / "order.avsc").read_text())),
    "json": ({"id": "ü"}, thalweg.Schema("json", (SOURCES / "order.json").read_text())),
    "protobuf": (Order(id="ü", total={"cents": 5}, counts={"a": 1}), None),
}
with thalweg.Client(os.environ["BOOTSTRAP"], token=os.environ.get("TOKEN")) as client:
    for name, (value, schema) in formats.items():
        if sys.argv[1] == "write":
            Path(f"thalweg-python.{name}").write_bytes(client.encode(f"{name}-value", value, schema))
            continue
        for file in Path().glob(f"*.{name}"):
            assert client.decode(make_record(file.read_bytes()), None if schema else Order) == value, file
