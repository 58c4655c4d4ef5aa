"""What the two drivers of the conformance suite share: the job, and the form of messages and events."""

import base64
import json
import sys
import time
from datetime import datetime, timezone

from opentelemetry import context, trace

import thalweg

job = json.loads(sys.argv[1])
topic = job["topic"]


def emit(event, **fields):
    sys.stdout.write(json.dumps({"event": event, "time_ms": time.time_ns() // 10**6, **fields}) + "\n")
    sys.stdout.flush()


def emit_record(event, record):
    def encode(data):
        return None if data is None else base64.b64encode(data[:1000]).decode()

    emit(
        event,
        partition=record.partition,
        offset=record.offset,
        timestamp_ms=record.timestamp_ms,
        key=encode(record.key),
        value=encode(record.value),
        headers=[[name, encode(value)] for name, value in record.headers],
        trace_id=f"{trace.get_current_span().get_span_context().trace_id:032x}",
    )


def emit_error(event, error, **fields):
    emit(
        event,
        code=getattr(error, "code", None),
        retriable=getattr(error, "retriable", False),
        message=str(error),
        **fields,
    )


def emit_topic(described, listed, second_creation):
    retention = described.configs["retention.ms"]
    emit(
        "topics",
        partitions=len(described.partitions),
        retention=retention,
        listed=listed,
        second_creation=second_creation,
    )


def parse_message(line):
    def decode(text):
        return None if text is None else base64.b64decode(text)

    message = json.loads(line)
    headers = [(name, decode(value)) for name, value in message["headers"]]
    return {**message, "key": decode(message["key"]), "value": decode(message["value"]), "headers": headers}


def seconds_of_work(record):
    words = (record.value or b"").split()
    if words[:1] == [b"fail"]:
        raise ValueError("on purpose")
    return int(words[1]) / 1000 if words[:1] == [b"sleep"] else 0


def options(*names):
    found = {name: job[name] for name in names if name in job}
    return found | {name: job[f"{name}_ms"] / 1000 for name in names if f"{name}_ms" in job}


def consumer_options():
    start = "latest" if job.get("latest") else "earliest"
    return {"start": start, **options("group", "commit_interval", "job_timeout", "session_timeout", "instance_id")}


def read_options():
    start = datetime.fromtimestamp(job["time_ms"] / 1000, timezone.utc) if "time_ms" in job else job.get("offset")
    return {"start": "earliest" if start is None else start, "until_end": True}


def run(main):
    if "trace_id" in job:
        span = trace.SpanContext(int(job["trace_id"], 16), 1, False, trace.TraceFlags(1))
        context.attach(trace.set_span_in_context(trace.NonRecordingSpan(span)))
    try:
        main()
    except (thalweg.Error, ValueError) as error:
        emit_error("error", error)
        sys.exit(1)
    if "records" in job:
        # The benchmark reads the memory of this process.
        sys.stdin.read()
