"""What only the Python library has. tools/check-conformance runs these tests with a server."""

import asyncio
import gc
import itertools
import os
import subprocess
import sys
import threading
import time
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta
from functools import partial
from unittest import mock

import thalweg
import thalweg.aio
from thalweg.v1.admin_pb2 import DeleteRecordsRequest, DescribeTopicsRequest
from thalweg.v1.admin_pb2_grpc import AdminServiceStub

ADDRESS = os.environ["THALWEG_BOOTSTRAP"]
LARGE = b"x" * 2_000_000


class Library(unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self):
        self.client = self.enterContext(thalweg.Client(ADDRESS))
        self.aio = await self.enterAsyncContext(thalweg.aio.Client(ADDRESS))
        self.topic, self.other = uuid.uuid4().hex, uuid.uuid4().hex
        for name in (self.topic, self.other):
            self.client.create_topic(name)

    def write(self, value="input"):
        self.client.producer(self.topic).send(value).result()

    def read_to_marker(self, topic):
        """A plain record after the transactions makes the reader wait for their markers."""
        self.client.producer(topic).send("end").result()
        return list(iter((record.text() for record in self.client.read(topic)).__next__, "end"))

    def assert_uncommitted(self):
        self.write("later")
        with self.client.consumer(self.topic, group=self.topic) as consumer:
            self.assertEqual(next(iter(consumer)).text(), "input")

    async def test_transactions_of_tasks_and_threads_take_turns(self):
        of_tasks = self.aio.transactional_producer(self.topic)
        of_threads = self.client.transactional_producer(self.other)

        async def in_task(value):
            async with of_tasks.transaction() as transaction:
                await transaction.send(self.topic, value)

        def in_thread(value):
            with of_threads.transaction() as transaction:
                transaction.send(self.other, value)

        values = list("abcdefghijkl")
        await asyncio.gather(*map(in_task, values))
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(in_thread, values))
        for topic in (self.topic, self.other):
            self.assertEqual(sorted(self.read_to_marker(topic)), values)

    async def test_a_late_record_does_not_enter_the_next_transaction(self):
        producer = self.client.transactional_producer(self.topic)
        with producer.transaction() as ended:
            pass
        with producer.transaction(), self.assertRaisesRegex(thalweg.Error, "has ended"):
            ended.send(self.topic, "late")

    async def test_a_batch_waits_only_while_a_request_is_under_way(self):
        topic = uuid.uuid4().hex
        self.client.create_topic(topic, partitions=4)
        with mock.patch("thalweg._sender._MAX_ADAPTIVE_LINGER", timedelta(seconds=100)):
            producer = self.client.producer(topic)
        self.assertEqual([producer.send("x", partition=0).result(30).offset for _ in range(3)], [0, 1, 2])
        deliveries = [producer.send("x", partition=1 + number % 3) for number in range(3_000)]
        self.assertEqual([one.result(30).offset for one in deliveries], [number // 3 for number in range(3_000)])

    async def test_flush_reports_each_failure_that_nobody_has_seen(self):
        producer = self.client.producer(self.topic, linger=timedelta(seconds=1))
        deliveries = [producer.send("x", timestamp_ms=-5) for _ in range(2)]
        self.assertRaises(thalweg.Error, deliveries[0].result)
        self.assertRaises(thalweg.Error, producer.flush)
        producer.flush()

        shared = self.aio.producer(self.topic)
        await shared.send(LARGE)
        results = await asyncio.gather(shared.flush(), shared.flush(), return_exceptions=True)
        self.assertEqual([result.code for result in results], ["MESSAGE_TOO_LARGE"] * 2)

    async def test_close_reports_the_failure_of_a_dropped_producer_after_many_others(self):
        self.client.producer(self.topic).send(LARGE)
        producer = self.client.producer(self.topic)
        for _ in range(200):
            delivery = producer.send("x", timestamp_ms=-5)
            while not delivery.done():
                await asyncio.sleep(0.001)
            self.assertRaises(thalweg.Error, delivery.result)
        await asyncio.sleep(1)
        gc.collect()
        self.assertRaisesRegex(thalweg.Error, "MESSAGE_TOO_LARGE", self.client.close)

    async def test_a_handler_that_returns_a_coroutine_commits_nothing(self):
        self.write()
        with self.assertRaisesRegex(TypeError, "thalweg.aio"):
            self.client.consumer(self.topic, group=self.topic).run(lambda _: asyncio.sleep(0), dead_letter=self.other)
        self.assert_uncommitted()

    async def test_a_send_without_await_commits_nothing(self):
        async def handler(_, transaction):
            transaction.send(self.other, "result").close()

        self.write()
        with self.assertRaisesRegex(RuntimeError, "not awaited"):
            consumer = self.aio.consumer(self.topic, group=self.topic)
            await consumer.transform(self.aio.transactional_producer(self.topic), handler)
        self.assert_uncommitted()

    async def test_a_cancellation_inside_a_handler_is_a_failure(self):
        async def handler(_):
            raise asyncio.CancelledError

        self.write()
        with self.assertRaisesRegex(thalweg.Error, "HANDLER_FAILED"):
            await self.aio.consumer(self.topic, group=self.topic).run(handler)

    async def test_a_stop_needs_no_thread_of_the_event_loop(self):
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        consumer = self.aio.consumer(self.topic, group=self.topic)

        async def handler(_):
            consumer.stop()
            await asyncio.sleep(0.5)
            await asyncio.to_thread(int)

        self.write()
        await asyncio.wait_for(consumer.run(handler), 60)

    async def test_a_handler_cannot_wait_for_its_consumer(self):
        self.write()
        consumer = self.client.consumer(self.topic, group=self.topic)
        with self.assertRaisesRegex(thalweg.Error, "call consumer.stop"):
            consumer.run(lambda _: consumer.close(), attempts=1)

    async def test_transform_gives_up_after_repeated_timeouts(self):
        def handler(_, transaction):
            transaction.send(self.other, "result").result()
            time.sleep(2.5)

        self.write()
        producer = self.client.transactional_producer(self.topic, transaction_timeout=timedelta(seconds=0.2))
        with self.assertRaisesRegex(thalweg.Error, "TRANSACTION_TIMED_OUT"), self.assertLogs("thalweg"):
            self.client.consumer(self.topic, group=self.topic).transform(producer, handler)

    async def test_transform_goes_on_after_an_outage_in_its_handler(self):
        failures = [thalweg.Error("CONNECTION_FAILED", "no broker answers", True)]

        def handler(_, transaction):
            transaction.send(self.other, "result").result()
            if failures:
                raise failures.pop()
            consumer.stop()

        self.write()
        consumer = self.client.consumer(self.topic, group=self.topic)
        with self.assertLogs("thalweg"):
            consumer.transform(self.client.transactional_producer(self.topic), handler)
        self.assertEqual(self.read_to_marker(self.other), ["result"])

    async def test_a_forked_process_writes_its_buffer_when_it_ends(self):
        code = f"""import datetime, os, thalweg
client = thalweg.Client()
if os.fork():
    os.wait()
else:
    client.producer({self.topic!r}, linger=datetime.timedelta(minutes=1)).send("child")"""
        await asyncio.to_thread(subprocess.run, [sys.executable, "-c", code], check=True)
        self.assertEqual(self.read_to_marker(self.topic), ["child"])

    def assert_next_delivery(self, count):
        worker, counts = self.client.worker(self.topic, self.topic), []
        worker.run(lambda job: (counts.append(job.delivery_count), worker.stop()))
        self.assertEqual(counts, [count])

    async def test_a_worker_takes_no_job_for_a_handler_that_cannot_run(self):
        self.write()
        with self.assertRaisesRegex(TypeError, "thalweg.aio"):
            self.client.worker(self.topic, self.topic).run(asyncio.sleep)
        self.assert_next_delivery(1)

    async def test_a_job_whose_handler_returns_a_coroutine_has_failed(self):
        self.write()
        with self.assertRaisesRegex(TypeError, "thalweg.aio"):
            self.client.worker(self.topic, self.topic).run(lambda _: asyncio.sleep(0))
        self.assert_next_delivery(2)

    async def test_the_running_job_of_a_cancelled_worker_has_failed(self):
        self.write()
        began = asyncio.Event()
        async with self.aio.worker(self.topic, self.topic) as worker:
            running = asyncio.create_task(worker.run(lambda _: began.set() or asyncio.sleep(3600)))
            await began.wait()
            running.cancel()
            await asyncio.wait([running])
        self.assert_next_delivery(2)

    async def test_a_worker_goes_on_after_a_cancelled_handler_and_an_unprintable_error(self):
        class Unprintable(Exception):
            __str__ = None

        async def handler(job):
            if job.delivery_count == 1:
                asyncio.current_task().cancel()
                await asyncio.sleep(3600)
            if job.delivery_count == 2:
                raise Unprintable
            worker.stop()

        self.write()
        self.client.configure_queue(self.topic, {"share.retry.backoff.ms": timedelta()})
        worker = self.aio.worker(self.topic, self.topic)
        await asyncio.wait_for(worker.run(handler), 60)
        self.assertEqual(self.client.describe_queue(self.topic).partitions[0].accepted_total, 1)

    async def test_a_snooze_in_a_task_group_does_not_count(self):
        async def snooze():
            raise thalweg.Snooze(0)

        async def handler(_):
            worker.stop()
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(snooze())

        self.write()
        worker = self.aio.worker(self.topic, self.topic)
        await worker.run(handler)
        self.assert_next_delivery(1)

    async def test_a_returned_exception_counts_as_raised(self):
        self.write()
        worker = self.client.worker(self.topic, self.topic)
        worker.run(lambda _: worker.stop() or thalweg.Retry(0))
        worker = self.aio.worker(self.topic, self.topic)
        await worker.run(lambda _: worker.stop() or thalweg.Retry(0))
        self.assert_next_delivery(3)

    async def test_a_returned_exception_class_fails_the_job(self):
        self.write()
        worker = self.client.worker(self.topic, self.topic)
        worker.run(lambda _: worker.stop() or thalweg.Reject)
        self.assert_next_delivery(2)

    async def test_a_cancellation_follows_a_send_that_waits_for_its_topic(self):
        sending = self.aio.producer(self.topic, linger=timedelta(seconds=100)).send(
            "x", delay=timedelta(hours=1), delay_id="id"
        )
        _, cancellation = await asyncio.gather(sending, self.aio.cancel_delayed(self.topic, "id"))
        self.assertEqual(cancellation.cancelled, 1)

    async def test_waits_and_settings_take_a_timedelta(self):
        minute = timedelta(minutes=1)
        producer = self.aio.producer(self.topic)
        await (await producer.send("x")).result(minute)
        await producer.flush(minute)
        with self.client.transactional_producer(self.topic, transaction_timeout=minute).transaction() as transaction:
            transaction.send(self.topic, "x").result(minute)
        self.client.configure_topic(self.topic, {"retention.ms": minute})
        self.assertEqual(self.client.topic_configs(self.topic)["retention.ms"], "60000")
        self.client.close(minute)

    async def test_ctrl_c_lets_a_worker_finish_its_job(self):
        self.write()
        program = f"""
import signal, thalweg
def handle(job):
    signal.raise_signal(signal.SIGINT)
    print("finished")
signal.signal(signal.SIGINT, signal.default_int_handler)
thalweg.Client().worker("{self.topic}", "{self.topic}").run(handle)
"""
        ended = await asyncio.to_thread(subprocess.run, [sys.executable, "-c", program], capture_output=True, text=True)
        self.assertEqual(ended.stdout, "finished\n")
        self.assertIn("KeyboardInterrupt", ended.stderr)
        [partition] = self.client.describe_queue(self.topic).partitions
        self.assertEqual((partition.waiting, partition.locked, partition.retrying), (0, 0, 0))

    async def test_mistakes_are_named(self):
        consumer = self.client.consumer(self.topic, group=self.topic)
        self.assertRaisesRegex(TypeError, "linger_ms", self.client.producer, self.topic, linger_ms=1)
        self.assertRaisesRegex(ValueError, "datetime", self.client.read, self.topic, start=time.time())
        self.assertRaisesRegex(ValueError, "dead-letter", consumer.run, print, dead_letter=self.topic)
        self.assertRaisesRegex(ValueError, "no effect", thalweg.Client, tls=False, tls_ca_file="ca.crt")
        self.assertRaisesRegex(TypeError, "function", consumer.run, None)
        self.assertRaisesRegex(ValueError, "no effect", consumer.run, print, attempts=1, retry_pause=timedelta(1))
        committing = self.client.consumer(self.topic, group=self.topic, commit_interval=timedelta(seconds=1))
        with self.assertRaisesRegex(ValueError, "no effect"):
            committing.transform(self.client.transactional_producer(self.topic), print)

    async def test_a_duration_without_a_unit_is_refused(self):
        client, topic = self.client, self.topic
        consumer = partial(client.consumer, topic, group=topic)
        calls = [
            (thalweg.Client, ["timeout"]),
            (partial(client.producer, topic), ["linger", "delivery_timeout"]),
            (partial(client.transactional_producer, topic), ["transaction_timeout"]),
            (partial(client.producer(topic).send, "x"), ["delay"]),
            (partial(client.reschedule_delayed, topic, "id"), ["delay"]),
            (consumer, ["commit_interval", "job_timeout", "session_timeout"]),
            (partial(consumer().run_batches, print), ["retry_pause", "max_retry_pause", "max_wait"]),
            (partial(client.worker, topic, topic), ["lock"]),
            (thalweg.Retry, ["delay"]),
            (thalweg.Snooze, ["delay"]),
        ]
        for call, names in calls:
            for name, value in itertools.product(names, (30, 0.5, "30")):
                self.assertRaisesRegex(TypeError, f"{name} must be a timedelta", call, **{name: value})

    async def test_a_reader_goes_on_after_the_error_of_one_partition_and_a_stub_fails(self):
        self.client.grow_topic(self.topic, 2)
        reader, admin = self.client.read(self.topic), self.client.stub(AdminServiceStub)
        for value in ("deleted", "kept"):
            self.client.producer(self.topic).send(value, partition=0).result()
        admin.DeleteRecords(DeleteRecordsRequest(partitions=[{"topic": self.topic, "before_offset": 1}]))
        with self.assertLogs("thalweg"):
            self.assertEqual(next(reader).text(), "kept")
        with self.assertRaisesRegex(thalweg.Error, "UNKNOWN_TOPIC"):
            admin.DescribeTopics(DescribeTopicsRequest(names=[self.topic, "missing"]))

    async def test_a_handler_that_cannot_have_run_commits_nothing(self):
        def generator(_):
            yield

        async def forgets_await(_):
            return asyncio.sleep(0)

        self.write()
        for handler in (generator, lambda record: generator(record)):
            with self.assertRaisesRegex(TypeError, "yield"):
                self.client.consumer(self.topic, group=self.topic).run(handler, dead_letter=self.other)
            with self.assertRaisesRegex(TypeError, "yield"):
                await self.aio.consumer(self.topic, group=self.topic).run_batches(handler, max_wait=0)
        with self.assertRaisesRegex(TypeError, "await"):
            await self.aio.consumer(self.topic, group=self.topic).run(forgets_await)
        self.assert_uncommitted()

    async def test_a_failed_send_of_another_task_or_thread_prevents_the_commit(self):
        with self.assertRaisesRegex(thalweg.Error, "MESSAGE_TOO_LARGE"):
            async with self.aio.transactional_producer(self.topic, buffer_bytes=999).transaction() as transaction:
                sends = [transaction.send(self.topic, value) for value in ("small", LARGE)]
                await asyncio.gather(*sends, return_exceptions=True)
        producer = self.client.transactional_producer(self.topic, buffer_bytes=999)
        with (
            self.assertRaisesRegex(thalweg.Error, "MESSAGE_TOO_LARGE"),
            producer.transaction() as transaction,
            ThreadPoolExecutor() as pool,
        ):
            pool.map(transaction.send, [self.topic] * 2, ["small", LARGE])
        self.assertEqual(self.read_to_marker(self.topic), [])

    async def test_a_caught_error_of_a_send_prevents_the_commit(self):
        of_threads = self.client.transactional_producer(self.topic)
        of_tasks = self.aio.transactional_producer(self.other)
        for expected, topic, value in (
            ("TRANSACTION_ABORTED.*UNKNOWN_TOPIC", "missing", "credit"),
            ("TRANSACTION_ABORTED.*TypeError", self.topic, object()),
            ("^MESSAGE_TOO_LARGE", self.topic, LARGE),
        ):
            with self.assertRaisesRegex(thalweg.Error, expected) as threaded, of_threads.transaction() as transaction:
                transaction.send(self.topic, "debit").result()
                with suppress(thalweg.Error, TypeError):
                    transaction.send(topic, value).result()
            with self.assertRaisesRegex(thalweg.Error, expected) as awaited:
                async with of_tasks.transaction() as transaction:
                    await (await transaction.send(self.topic, "debit"))
                    with suppress(thalweg.Error, TypeError):
                        await (await transaction.send(topic, value))
            self.assertFalse(threaded.exception.retriable or awaited.exception.retriable)
        with of_threads.transaction() as transaction:
            transaction.send(self.topic, "next")
        self.assertEqual(self.read_to_marker(self.topic), ["next"])

    async def test_transform_stops_after_a_caught_error_of_a_send(self):
        def handler(_, transaction):
            with suppress(thalweg.Error):
                transaction.send("missing", "credit")

        self.write()
        with self.assertRaisesRegex(thalweg.Error, "TRANSACTION_ABORTED.*UNKNOWN_TOPIC"):
            consumer = self.client.consumer(self.topic, group=self.topic)
            consumer.transform(self.client.transactional_producer(self.topic), handler)
        self.assert_uncommitted()

    async def test_a_cancelled_transaction_is_aborted_and_the_next_one_begins(self):
        producer, sent = self.aio.transactional_producer(self.topic), asyncio.Event()

        async def write(value, seconds):
            async with producer.transaction() as transaction:
                await (await transaction.send(self.topic, value))
                sent.set()
                await asyncio.sleep(seconds)

        tasks = [asyncio.create_task(write("cancelled", 600)) for _ in range(3)]
        await sent.wait()
        for task in tasks:
            task.cancel()
        await write("committed", 0)
        self.assertEqual(self.read_to_marker(self.topic), ["committed"])

    async def test_calls_at_the_same_time_share_one_lookup(self):
        producer = self.aio.producer("missing")
        # A lookup of an unknown topic takes two seconds, so one for each call would exceed the limit.
        sends = asyncio.gather(*(producer.send("x") for _ in range(200)), return_exceptions=True)
        self.assertEqual({error.code for error in await asyncio.wait_for(sends, 120)}, {"UNKNOWN_TOPIC"})

    async def test_event_loops_share_a_producer(self):
        producer = self.aio.producer(self.topic, buffer_bytes=200)

        async def view():
            return (await (await producer.send("x" * 50))).offset

        with ThreadPoolExecutor(6) as pool:
            self.assertEqual(sorted(pool.map(lambda _: asyncio.run(view()), range(30))), list(range(30)))

    async def test_dropped_producers_leave_no_threads_and_their_failures_are_told(self):
        with (
            self.assertLogs("thalweg") as logs,
            self.assertRaisesRegex(thalweg.Error, "MESSAGE_TOO_LARGE"),
            thalweg.Client(ADDRESS) as client,
        ):
            for value in ["x"] * 20 + [LARGE]:
                client.producer(self.topic).send(value)
            for thread in threading.enumerate():
                if thread.name == "thalweg-producer":
                    thread.join(60)
                    self.assertFalse(thread.is_alive())
            gc.collect()
        self.assertIn("1 record(s) failed", logs.output[0])
