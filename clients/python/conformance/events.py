"""What the two drivers of the conformance suite share: the job, and the form of messages and events."""

import base64
import json
import os
import sys
import threading
import time
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta

if "OTEL_SDK_FOLDER" in os.environ:
    sys.path.insert(0, os.environ["OTEL_SDK_FOLDER"])

from opentelemetry import baggage, context, trace

import thalweg
import thalweg.testing

job = json.loads(sys.argv[1])
topic = job["topic"]
sought = set()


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
        tenant=baggage.get_baggage("tenant"),
        delivery_count=getattr(record, "delivery_count", None),
        is_last_delivery=getattr(record, "is_last_delivery", None),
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


def send_write(target, write, *topics):
    """Starts one write of the job `commands` with a producer, or with a transaction and its topic."""
    if "records" in write:
        given = (parse_message(json.dumps(one)) for one in write["records"])
        records = [thalweg.Message(one["value"], one["key"]) for one in given]
        return target.send_all(*topics, records, expected_offset=write["expected_offset"])
    return target.send(*topics, **convert_times(parse_message(json.dumps(write))))


def convert_times(fields):
    if "delay_ms" in fields:
        fields["delay"] = duration(fields.pop("delay_ms"))
    if "deliver_at_ms" in fields:
        fields["deliver_at"] = datetime.fromtimestamp(fields.pop("deliver_at_ms") / 1000, UTC)
    return fields


def describe_queue(queue):
    tenants = [[one.name and one.name.decode(), one.waiting] for one in queue.tenants]
    return vars(queue) | vars(queue.partitions[0]) | {"partitions": None, "tenants": tenants}


def describe_starts(starts):
    return {"offsets": [one.offset for one in starts]}


def administer(client, command):
    """Starts a command. Returns the call's result, which asyncio must await, and the function that describes it."""
    group = job["group"]
    place = group, topic, 0, command.get("offset")
    match command["command"]:
        case "cancel":
            return client.cancel_delayed(topic, command["ids"]), thalweg.Cancellation._asdict
        case "reschedule":
            result = client.reschedule_delayed(topic, command["id"], **convert_times(command["to"]))
            return result, thalweg.Rescheduling._asdict
        case "list":
            return client.list_delayed(topic), lambda found: {"records": [describe_delayed(one) for one in found]}
        case "count":
            return client.count_delayed(topic), describe_count
        case "configure":
            durations = {name: timedelta(milliseconds=ms) for name, ms in command["durations_ms"].items()}
            return client.configure_queue(group, command["settings"] | durations), lambda _: {}
        case "pause":
            return client.pause_queue(group), lambda _: {}
        case "resume":
            return client.resume_queue(group), lambda _: {}
        case "describe":
            return client.describe_queue(group), describe_queue
        case "filter_queue":
            return client.set_queue_filter(group, command["filter"]), describe_starts
        case "filter_group":
            return client.set_group_filter(group, command["filter"]), describe_starts
        case "group_filter":
            return client.group_filter(group), lambda found: {"filter": found or ""}
        case "dead":
            return client.list_dead_records(group), lambda found: {"offsets": [one.offset for one in found]}
        case "inspect":
            return client.get_dead_record(*place), lambda dead: {"reason": dead.reason, "text": dead.record.text()}
        case "retry":
            return client.retry_dead_record(*place), describe_count
        case "discard":
            return client.discard_dead_record(*place), describe_count
        case "redrive":
            return client.redrive_dead_letters(group), lambda result: vars(result) | {"refused": len(result.refused)}


@contextmanager
def refusal(event):
    try:
        yield
    except thalweg.Error as error:
        emit_error(event, error)


def describe_count(count):
    return {"records": int(count)}


def describe_result(result):
    if isinstance(result, thalweg.Position):
        return {**result._asdict(), "delay_id": result.delay_id, "repeat": result.repeat}
    end_offset = result.end_offset if isinstance(result, thalweg.OffsetConflict) else None
    return {"code": result.code, "retriable": result.retriable, "message": str(result), "end_offset": end_offset}


def describe_delayed(record):
    value = base64.b64encode(record.value).decode()
    return {"id": record.delay_id, "partition": record.partition, "due_ms": record.due_ms, "value": value}


def must_abort(command, results):
    return command["transaction"] == "abort" or any("message" in one for one in results)


def seconds_of_work(record, consumer):
    words = (record.value or b"").split()
    if words[:1] == [b"reject"]:
        raise thalweg.PermanentError("on purpose")
    if words[:1] == [b"seek"] and record.offset not in sought:
        sought.add(record.offset)
        consumer.seek(topic, record.partition, int(words[1]))
    if words[:1] == [b"fail"]:
        raise ValueError("on purpose")
    return int(words[1]) / 1000 if words[:1] == [b"sleep"] else 0


def seconds_of_job(queued):
    words = queued.text().split()
    if words[:1] == ["reject"]:
        raise thalweg.Reject("on purpose")
    if words[:1] == ["retry"] and queued.delivery_count == 1:
        raise thalweg.Retry(duration(int(words[1])))
    if is_held(queued, "snooze"):
        raise thalweg.Snooze(timedelta(milliseconds=50))
    if words[:1] == ["exit"]:
        sys.exit(1)
    while is_held(queued, "block"):
        time.sleep(0.02)
    return seconds_of_work(queued, None)


def is_held(queued, word="hold"):
    words = queued.text().split()
    return words[:1] == [word] and not os.path.exists(words[1])


def emit_queue(queue, retried):
    settings = {name: queue.settings[name] for name in ("share.delivery.count.limit", "share.retry.backoff.ms")}
    emit("queue", settings=settings, dead=sum(one.dead for one in queue.partitions), retried=retried)


def options(*names):
    found = {name: job[name] for name in names if name in job}
    return found | {name: duration(job[f"{name}_ms"]) for name in names if f"{name}_ms" in job}


def duration(ms):
    return timedelta(milliseconds=ms)


def insert(records):
    """Returns the seconds until the commit."""
    emit("inserted", size=len(records))
    return 3600 if records[-1].text() == job.get("hangs_after") else 0


def consumer_options(on_assigned, on_revoked):
    found = options("group", "commit_interval", "job_timeout", "session_timeout", "instance_id")
    found |= {"on_assigned": on_assigned, "on_revoked": on_revoked} if job.get("notices") else {}
    return {"start": "latest" if job.get("latest") else "earliest", "auto_commit": "commit_every" not in job, **found}


def assigned(consumer, partitions):
    emit("assigned", partitions=[one.partition for one in partitions])
    for one in partitions if "seek_to" in job else ():
        consumer.seek(*one, job["seek_to"])


def watch_health(consumer):
    def watch():
        while True:
            health = consumer.health()
            emit("health", problem=health.problem, partitions=len(health.partitions))
            time.sleep(0.1)

    if job.get("health"):
        threading.Thread(target=watch, daemon=True).start()


def batch_options():
    return {"max_records": job["batch_records"], "max_wait": duration(job["batch_wait_ms"])}


def report_failure(delivery):
    try:
        delivery.result()
    except thalweg.Error as error:
        emit_error("failed", error)


def emit_settings(described, configs, answer):
    settings = {"retention": configs["retention.ms"], "segment": configs["segment.ms"]}
    emit("topic", partitions=len(described.partitions), stub=answer.results[0].topic.name, **settings)


def export_spans():
    from opentelemetry.sdk.trace import SpanProcessor, TracerProvider

    class Printer(SpanProcessor):
        def on_end(self, span):
            ids = {
                "id": trace.format_span_id(span.context.span_id),
                "parent": span.parent and trace.format_span_id(span.parent.span_id),
            }
            links = [trace.format_span_id(link.context.span_id) for link in span.links]
            emit(
                "span",
                name=span.name,
                kind=span.kind.name.lower(),
                attributes=dict(span.attributes),
                links=links,
                **ids,
            )

    provider = TracerProvider()
    provider.add_span_processor(Printer())
    trace.set_tracer_provider(provider)


def read_options():
    start = datetime.fromtimestamp(job["time_ms"] / 1000, UTC) if "time_ms" in job else job.get("offset")
    always = {"start": "earliest" if start is None else start, "until_end": True, "filter": job.get("filter", "")}
    return always | options("bookmark")


def emit_bookmark():
    if "bookmark" in job:
        emit("bookmark", bookmark=job["bookmark"])


QUEUE_SETTINGS = {"share.delivery.count.limit": "7", "share.retry.backoff.ms": None}
RESETS = ["earliest", 3, "latest", datetime.fromtimestamp(10**9, UTC)]


def run(main):
    if job.get("spans"):
        export_spans()
    if "tenant" in job:
        context.attach(baggage.set_baggage("tenant", job["tenant"]))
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
