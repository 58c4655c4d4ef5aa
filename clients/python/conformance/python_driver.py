"""The driver of the conformance suite for `thalweg.Client`."""

import json
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import avro_values
import events
import tables
from events import emit, emit_error, emit_record, job, options, topic

import thalweg
from thalweg.v1.admin_pb2 import DescribeTopicsRequest
from thalweg.v1.admin_pb2_grpc import AdminServiceStub

consumer = None


def report(number, delivery):
    try:
        emit("written", number=number, **delivery.result()._asdict())
    except thalweg.Error as error:
        emit_error("failed", error, number=number)


def produce(client):
    with (
        client.producer(topic, **options("buffer_bytes", "delivery_timeout")) as producer,
        ThreadPoolExecutor(1) as pool,
    ):
        for number, line in enumerate(sys.stdin):
            delivery = producer.send(**events.parse_message(line))
            if job.get("bulk"):
                emit("accepted")
            else:
                pool.submit(report, number, delivery)


def handle(record):
    emit_record("began", record)
    time.sleep(events.seconds_of_work(record, consumer))
    emit_record("finished", record)


def join(client):
    global consumer

    def revoked(partitions):
        emit("revoked", partitions=[one.partition for one in partitions])
        if "commit_every" in job:
            consumer.commit()

    consumer = client.consumer(topic, **events.consumer_options(lambda got: events.assigned(consumer, got), revoked))
    events.watch_health(consumer)
    signal.signal(signal.SIGTERM, lambda *_: consumer.stop())
    return consumer


def handle_batch(records):
    for record in records:
        handle(record)
    time.sleep(events.insert(records))
    if "commit_every" in job:
        consumer.commit()


def consume(client):
    run_options = options("concurrency", "dead_letter", "retry_pause")
    if job.get("loop"):
        collected = []
        for record in join(client):
            handle(record)
            collected += [record] if "commit_every" in job else []
            if len(collected) == job.get("commit_every"):
                time.sleep(events.insert(collected))
                consumer.commit(collected)
                collected.clear()
    elif "batch_records" in job:
        join(client).run_batches(handle_batch, **events.batch_options(), **run_options)
    else:
        join(client).run(handle, **run_options)


def transform(client):
    def copy(record, transaction):
        try:
            transaction.send(job["to"], record.value, partition=record.partition)
        except thalweg.Error:
            if not job.get("ignores_send_errors"):
                raise
        handle(record)

    join(client).transform(client.transactional_producer(job["transactional_id"], **options("delivery_timeout")), copy)


def handle_job(queued):
    emit_record("began", queued)
    while queued.text() == "hang":
        queued.raise_if_cancelled()
        time.sleep(0.02)
    while events.is_held(queued):
        time.sleep(0.02)
    time.sleep(events.seconds_of_job(queued))
    emit_record("finished", queued)


def work(client):
    worker = client.worker(job["group"], topic, **options("lock"))

    def stop(*_):
        worker.stop()
        emit("stopping")

    # The main thread may be printing when the signal comes.
    signal.signal(signal.SIGTERM, lambda *_: threading.Thread(target=stop).start())
    worker.run(handle_job, **options("concurrency"))


def queue_administration(client):
    client.configure_queue(job["group"], events.QUEUE_SETTINGS)
    events.emit_queue(client.describe_queue(job["group"]), client.retry_dead_records(job["group"]))


def transactions(client):
    producer = client.transactional_producer(job["group"])
    with suppress(KeyError), producer.transaction() as transaction:
        transaction.send(topic, "aborted").result()
        raise KeyError
    with producer.transaction() as transaction:
        transaction.send(topic, "committed")


def write_all(target, writes, *topics):
    def attempt(call, *arguments):
        try:
            return call(*arguments)
        except thalweg.Error as error:
            return error

    sent = [attempt(events.send_write, target, write, *topics) for write in writes]
    return [events.describe_result(one if isinstance(one, thalweg.Error) else attempt(one.result)) for one in sent]


def commands(client):
    producer = client.producer(topic, **options("linger"))
    transactional = client.transactional_producer(job["group"])
    for command in map(json.loads, sys.stdin):
        if "transaction" in command:
            with suppress(InterruptedError), transactional.transaction() as transaction:
                results = write_all(transaction, command["writes"], topic)
                if events.must_abort(command, results):
                    raise InterruptedError
            emit("answer", results=results)
        elif command["command"] == "write":
            emit("answer", results=write_all(producer, command["writes"]))
        else:
            for write in command.get("writes", ()):
                events.send_write(producer, write)
            result, describe = events.administer(client, command)
            emit("answer", **describe(result))


def read(client):
    for record in client.read(topic, **events.read_options()):
        emit_record("record", record)
        if job.get("give_up"):
            break
        events.emit_bookmark()
    events.emit_bookmark()


def resume(client):
    for record in client.read(topic, bookmark=options("topic_id", "offsets")):
        emit_record("record", record)


def table(client):
    with client.table(topic, on_change=tables.on_change, **options("max_bytes")) as opened:
        for command in map(json.loads, sys.stdin):
            with tables.answering(opened, command) as wait:
                if wait:
                    wait()


def topics(client):
    client.create_topic(topic, partitions=3, configs={"retention.ms": "3600000"})
    client.create_topic(topic, exist_ok=True)
    try:
        client.create_topic(topic)
    except thalweg.Error as error:
        events.emit_topic(client.describe_topic(topic), topic in client.list_topics(), error.code)
    client.delete_topic(topic)


def limits(client):
    producer = client.producer(topic, **options("delivery_timeout"))
    # Without tasks, only the delivery timeout limits a transaction.
    transactional = client.transactional_producer(topic, delivery_timeout=events.duration(1_000))

    def transact():
        with transactional.transaction() as transaction:
            transaction.send(topic, "x")

    producer.send("before").result()
    emit("written")
    sys.stdin.read()
    delivery = producer.send("during")
    delivery.add_done_callback(events.report_failure)
    waits = {"result": delivery.result, "flush": producer.flush, "transaction": lambda _: transact()}
    for name, wait in (waits | {"close": client.close}).items():
        try:
            wait(2)
        except thalweg.Error as error:
            emit_error("ended", error, wait=name)


def closed_transaction(client):
    with client.transactional_producer(
        topic, transaction_timeout=events.duration(600_000)
    ).transaction() as transaction:
        transaction.send(topic, "open").result()
        client.close()


def administration(client):
    for target in events.RESETS:
        client.reset_group(job["group"], topic, target)
        emit("lag", lags=[one.lag for one in client.group_lag(job["group"])])
    with events.refusal("unforced"):
        client.grow_topic(topic, 3)
    with events.refusal("beyond"):
        client.reset_group(job["group"], topic, 10**9)
    for _ in range(2):
        client.grow_topic(topic, 3, force=True)
    client.configure_topic(topic, {"retention.ms": "5000000", "segment.ms": None})
    answer = client.stub(AdminServiceStub).DescribeTopics(DescribeTopicsRequest(names=[topic]))
    events.emit_settings(client.describe_topic(topic), client.topic_configs(topic), answer)


def avro(client):
    old = []
    with client.producer(topic) as producer:
        for number, line in enumerate(map(json.loads, sys.stdin)):
            subject, schema = f"{topic}-{number}", thalweg.Schema("avro", line["schema"])
            try:
                if "from" in line:
                    [record] = old = old or list(client.read(line["from"], until_end=True))
                    value = client.decode(record, schema)
                else:
                    value = avro_values.value_of(line)
                    client.encode(subject, value, schema)
            except thalweg.Error as error:
                emit_error("failed", error, name=line["name"])
            else:
                producer.send(client.encode(subject, value, schema), key=line["name"])


def testing(_):
    emit_record("finished", thalweg.testing.make_record("made"))
    with thalweg.testing.start_dev() as server, thalweg.Client(server.address) as client:
        emit("server", address=server.address, topics=len(client.list_topics()))


def write_many(client):
    value = b"x" * job["size"]
    emit("began")
    waits = job.get("waits")
    with client.producer(topic, **options("linger")) as producer:
        for _ in range(job["records"]):
            delivery = producer.send(value)
            if waits:
                delivery.result()
    emit("finished")


def read_many(client):
    consumer = join(client)
    for count, _ in enumerate(consumer, 1):
        if count == 1:
            emit("began")
        if count == job["records"]:
            emit("finished")
            consumer.stop()


def main():
    with thalweg.Client(job["addresses"], **options("timeout")) as client:
        globals()[job["job"]](client)


events.run(main)
