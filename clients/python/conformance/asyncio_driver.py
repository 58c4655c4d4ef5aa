"""The driver of the conformance suite for `thalweg.aio.Client`."""

import asyncio
import json
import signal
import sys
from contextlib import suppress

import avro_values
import events
import tables
from events import emit, emit_error, emit_record, job, options, topic

import thalweg.aio
from thalweg.v1.admin_pb2 import DescribeTopicsRequest
from thalweg.v1.admin_pb2_grpc import AdminServiceStub

consumer = None


async def report(number, delivery):
    try:
        emit("written", number=number, **(await delivery.result())._asdict())
    except thalweg.Error as error:
        emit_error("failed", error, number=number)


async def produce(client):
    reports = []
    async with client.producer(topic, **options("buffer_bytes", "delivery_timeout")) as producer:
        while line := await asyncio.to_thread(sys.stdin.readline):
            delivery = await producer.send(**events.parse_message(line))
            if job.get("bulk"):
                emit("accepted")
            else:
                reports.append(asyncio.create_task(report(len(reports), delivery)))
        await asyncio.gather(*reports)


async def handle(record):
    emit_record("began", record)
    await asyncio.sleep(events.seconds_of_work(record, consumer))
    emit_record("finished", record)


def join(client):
    global consumer

    async def revoked(partitions):
        emit("revoked", partitions=[one.partition for one in partitions])
        if "commit_every" in job:
            await consumer.commit()

    consumer = client.consumer(topic, **events.consumer_options(lambda got: events.assigned(consumer, got), revoked))
    events.watch_health(consumer)
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, consumer.stop)
    return consumer


async def handle_batch(records):
    for record in records:
        await handle(record)
    await asyncio.sleep(events.insert(records))
    if "commit_every" in job:
        await consumer.commit()


async def consume(client):
    run_options = options("concurrency", "dead_letter", "retry_pause")
    if job.get("loop"):
        collected = []
        async for record in join(client):
            await handle(record)
            collected += [record] if "commit_every" in job else []
            if len(collected) == job.get("commit_every"):
                await asyncio.sleep(events.insert(collected))
                await consumer.commit(collected)
                collected.clear()
    elif "batch_records" in job:
        await join(client).run_batches(handle_batch, **events.batch_options(), **run_options)
    else:
        await join(client).run(handle, **run_options)


async def transform(client):
    async def copy(record, transaction):
        try:
            await transaction.send(job["to"], record.value, partition=record.partition)
        except thalweg.Error:
            if not job.get("ignores_send_errors"):
                raise
        await handle(record)

    await join(client).transform(
        client.transactional_producer(job["transactional_id"], **options("delivery_timeout")), copy
    )


async def handle_job(queued):
    emit_record("began", queued)
    if queued.text() == "hang":
        await asyncio.Event().wait()
    while events.is_held(queued):
        await asyncio.sleep(0.02)
    if seconds := events.seconds_of_job(queued):
        await asyncio.sleep(seconds)
    emit_record("finished", queued)


async def work(client):
    worker = client.worker(job["group"], topic, **options("lock"))

    def stop():
        worker.stop()
        emit("stopping")

    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop)
    await worker.run(handle_job, **options("concurrency"))


async def queue_administration(client):
    await client.configure_queue(job["group"], events.QUEUE_SETTINGS)
    events.emit_queue(await client.describe_queue(job["group"]), await client.retry_dead_records(job["group"]))


async def transactions(client):
    producer = client.transactional_producer(job["group"])
    with suppress(KeyError):
        async with producer.transaction() as transaction:
            await (await transaction.send(topic, "aborted")).result()
            raise KeyError
    async with producer.transaction() as transaction:
        await transaction.send(topic, "committed")


async def write_all(target, writes, *topics):
    async def attempt(awaitable):
        try:
            return await awaitable
        except thalweg.Error as error:
            return error

    sent = [await attempt(events.send_write(target, write, *topics)) for write in writes]
    return [events.describe_result(one if isinstance(one, thalweg.Error) else await attempt(one)) for one in sent]


async def commands(client):
    producer = client.producer(topic, **options("linger"))
    transactional = client.transactional_producer(job["group"])
    while line := await asyncio.to_thread(sys.stdin.readline):
        command = json.loads(line)
        if "transaction" in command:
            with suppress(InterruptedError):
                async with transactional.transaction() as transaction:
                    results = await write_all(transaction, command["writes"], topic)
                    if events.must_abort(command, results):
                        raise InterruptedError
            emit("answer", results=results)
        elif command["command"] == "write":
            emit("answer", results=await write_all(producer, command["writes"]))
        else:
            for write in command.get("writes", ()):
                await events.send_write(producer, write)
            result, describe = events.administer(client, command)
            emit("answer", **describe(await result))


async def read(client):
    async for record in client.read(topic, **events.read_options()):
        emit_record("record", record)
        if job.get("give_up"):
            break
        events.emit_bookmark()
    events.emit_bookmark()


async def resume(client):
    async for record in client.read(topic, bookmark=options("topic_id", "offsets")):
        emit_record("record", record)


async def table(client):
    async def on_change(change):
        tables.on_change(change)

    async with await client.table(topic, on_change=on_change, **options("max_bytes")) as opened:
        while line := await asyncio.to_thread(sys.stdin.readline):
            with tables.answering(opened, json.loads(line)) as wait:
                if wait:
                    await wait()


async def topics(client):
    await client.create_topic(topic, partitions=3, configs={"retention.ms": "3600000"})
    await client.create_topic(topic, exist_ok=True)
    try:
        await client.create_topic(topic)
    except thalweg.Error as error:
        events.emit_topic(await client.describe_topic(topic), topic in await client.list_topics(), error.code)
    await client.delete_topic(topic)


async def limits(client):
    producer = client.producer(topic, **options("delivery_timeout"))
    transactional = client.transactional_producer(topic, **options("delivery_timeout"))

    async def transact():
        async with transactional.transaction() as transaction:
            await transaction.send(topic, "x")

    await (await producer.send("before"))
    emit("written")
    sys.stdin.read()
    delivery = await producer.send("during")
    delivery.add_done_callback(events.report_failure)
    waits = {
        "result": delivery.result,
        "flush": producer.flush,
        "transaction": lambda seconds: asyncio.wait_for(transact(), seconds),
    }
    for name, wait in (waits | {"close": client.close}).items():
        try:
            await wait(2)
        except (TimeoutError, thalweg.Error) as error:
            emit_error("ended", error, wait=name)


async def closed_transaction(client):
    async with client.transactional_producer(
        topic, transaction_timeout=events.duration(600_000)
    ).transaction() as transaction:
        await (await transaction.send(topic, "open"))
        await client.close()


async def administration(client):
    for target in events.RESETS:
        await client.reset_group(job["group"], topic, target)
        emit("lag", lags=[one.lag for one in await client.group_lag(job["group"])])
    with events.refusal("unforced"):
        await client.grow_topic(topic, 3)
    with events.refusal("beyond"):
        await client.reset_group(job["group"], topic, 10**9)
    for _ in range(2):
        await client.grow_topic(topic, 3, force=True)
    await client.configure_topic(topic, {"retention.ms": "5000000", "segment.ms": None})
    answer = client.stub(AdminServiceStub).DescribeTopics(DescribeTopicsRequest(names=[topic]))
    events.emit_settings(await client.describe_topic(topic), await client.topic_configs(topic), answer)


async def avro(client):
    old = []
    async with client.producer(topic) as producer:
        for number, line in enumerate(map(json.loads, sys.stdin)):
            subject, schema = f"{topic}-{number}", thalweg.Schema("avro", line["schema"])
            try:
                if "from" in line:
                    [record] = old = old or [one async for one in client.read(line["from"], until_end=True)]
                    value = await client.decode(record, schema)
                else:
                    value = avro_values.value_of(line)
                    await client.encode(subject, value, schema)
            except thalweg.Error as error:
                emit_error("failed", error, name=line["name"])
            else:
                await producer.send(await client.encode(subject, value, schema), key=line["name"])


async def testing(_):
    emit_record("finished", thalweg.testing.make_record("made"))
    with thalweg.testing.start_dev() as server:
        async with thalweg.aio.Client(server.address) as client:
            emit("server", address=server.address, topics=len(await client.list_topics()))


async def write_many(client):
    value = b"x" * job["size"]
    emit("began")
    waits = job.get("waits")
    async with client.producer(topic, **options("linger")) as producer:
        for _ in range(job["records"]):
            delivery = await producer.send(value)
            if waits:
                await delivery
    emit("finished")


async def read_many(client):
    consumer, count = join(client), 0
    async for _ in consumer:
        count += 1
        if count == 1:
            emit("began")
        if count == job["records"]:
            emit("finished")
            consumer.stop()


async def main():
    async with thalweg.aio.Client(job["addresses"], **options("timeout")) as client:
        await globals()[job["job"]](client)


events.run(lambda: asyncio.run(main()))
