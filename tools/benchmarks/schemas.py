"""The cost of validation, and of a look-up among many schemas."""

import http.client
import json
import os
import random
import socket
import struct
import time
from statistics import median
from urllib.parse import urlsplit

import servers
from kafka_suites.differential.batches import crc32c
from kafka_suites.differential.wire import varint

from .common import Settings, Table

FIELDS = 30
# Every third field is a number. The others are texts of this size, so that a record has about 1 KiB.
TEXT = b"a" * 48
BATCH_RECORDS, IN_FLIGHT = 250, 5


def avro() -> tuple[str, bytes]:
    """A schema in Avro, and a payload for it."""
    fields = [{"name": f"f{index}", "type": "string" if index % 3 else "long"} for index in range(FIELDS)]
    values = (varint(2 * len(TEXT)) + TEXT if index % 3 else varint(2 << 28) for index in range(FIELDS))
    return json.dumps({"type": "record", "name": "R", "fields": fields}), b"".join(values)


def protobuf() -> tuple[str, bytes]:
    """The same in Protobuf. The payload begins with its message index."""
    fields = "".join(f"{'string' if index % 3 else 'int64'} f{index} = {index + 1};" for index in range(FIELDS))
    text, number = varint(len(TEXT)) + TEXT, varint(1 << 28)
    values = (varint(8 * index + 10) + text if index % 3 else varint(8 * index + 8) + number for index in range(FIELDS))
    return f'syntax = "proto3"; message R {{ {fields} }}', b"\0" + b"".join(values)


def batch_of(value: bytes) -> bytes:
    """A batch in which each record has this value."""
    after_offset = b"\1" + varint(2 * len(value)) + value + b"\0"
    bodies = (b"\0\0" + varint(2 * index) + after_offset for index in range(BATCH_RECORDS))
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, BATCH_RECORDS - 1, now, now, -1, -1, -1, BATCH_RECORDS)
    checked += b"".join(varint(2 * len(body)) + body for body in bodies)
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked


def write(cluster: servers.Cluster, topic: str, batch: bytes, count: int) -> float:
    """Repeats one Produce of Kafka's protocol, so that the client needs almost no time. Returns records/s."""
    name = struct.pack(">h", len(topic)) + topic.encode()
    request = struct.pack(">hhihhhii", 0, 3, 0, -1, -1, 1, 30_000, 1) + name
    request += struct.pack(">iii", 1, 0, len(batch)) + batch
    frame, (host, port) = struct.pack(">i", len(request)) + request, cluster.kafka_bootstrap().rsplit(":", 1)
    with socket.create_connection((host, int(port))) as connection, connection.makefile("rb") as answers:
        began = time.perf_counter()
        for number in range(count + IN_FLIGHT):
            if number < count:
                connection.sendall(frame)
            if number >= IN_FLIGHT:
                answer = answers.read(int.from_bytes(answers.read(4)))
                if code := int.from_bytes(answer[len(name) + 16 :][:2]):
                    raise RuntimeError(f"a write has failed with Kafka's error {code}")
        return count * BATCH_RECORDS / (time.perf_counter() - began)


def speeds(settings: Settings, cluster: servers.Cluster, language: str, text: str, payload: bytes) -> list[float]:
    """The records per second without validation, with `id` and with `full`: the medians of several turns."""
    cluster.run(f"schema register {language}-value - --format {language}", text)
    batch = batch_of(b"\0" + cluster.json(f"schema show {language}-value")["id"].to_bytes(4) + payload)
    rates: dict[str, list[float]] = {"off": [], "id": [], "full": []}
    for _ in range(settings.size(5, 1)):
        for level, of_level in rates.items():
            configs = "--config write.caching=true --config file.delete.delay.ms=0"
            configs += f" --config value.schema.validation={level}"
            cluster.run(f"topic create {language} --partitions 1 {configs}")
            os.sync()
            of_level.append(write(cluster, language, batch, settings.size(1600, 10)))
            cluster.run(f"topic delete {language}")
    return [median(of_level) for of_level in rates.values()]


def look_up(cluster: servers.Cluster, count: int) -> list[float]:
    """Registers so many schemas, and reads random ones by their ids over REST. Returns the sorted times in ms."""
    connection = http.client.HTTPConnection(urlsplit(cluster.http_url()).netloc)

    def call(method: str, path: str, body: bytes | None = None) -> float:
        began = time.perf_counter()
        connection.request(method, path, body)
        answer = connection.getresponse()
        if not answer.read() or answer.status != 200:
            raise RuntimeError(f"{method} {path} has failed with {answer.status}")
        return (time.perf_counter() - began) * 1000

    for number in range(count):
        schema = {"type": "record", "name": f"R{number}", "fields": [{"name": "id", "type": "long"}]}
        call("POST", f"/subjects/s{number}/versions", json.dumps({"schema": json.dumps(schema)}).encode())
    return sorted(call("GET", f"/schemas/ids/{random.randint(1, count)}") for _ in range(min(count, 10_000)))


def measure(settings: Settings) -> Table:
    """Writes with each level of validation, and look-ups by id."""
    yield ["case", "result"]
    with servers.dev(settings.binary, "--http-listen=127.0.0.1:0", "--kafka-listen=127.0.0.1:0") as cluster:
        for language, (text, payload) in {"avro": avro(), "protobuf": protobuf()}.items():
            off, by_id, full = speeds(settings, cluster, language, text, payload)
            yield [f"{language} without validation, records/s", off]
            yield [f"{language} with `id`, share of that", by_id / off]
            yield [f"{language} with `full`, share of that", full / off]
        count = settings.size(50_000, 20)
        times = look_up(cluster, count)
        yield [f"a look-up by id among {count:,} schemas, median, ms", median(times)]
        yield ["the same, p99, ms", times[len(times) * 99 // 100]]
