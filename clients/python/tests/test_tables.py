"""What only the tables of the Python library have."""

import asyncio
import subprocess
import sys
import unittest
import uuid
from datetime import timedelta

import thalweg
import thalweg.aio

FORKS = """
import os, sys, thalweg
table = thalweg.Client().table(sys.argv[1])
if child := os.fork():
    os.waitpid(child, 0)
    print(table["a"].text())
else:
    try:
        table["a"]
    except thalweg.Error as error:
        print(error.code, flush=True)
    os._exit(0)
"""


class Tables(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.client, self.topic = self.enterContext(thalweg.Client()), uuid.uuid4().hex
        self.client.create_topic(self.topic, configs={"retention.ms": "-1"})
        self.producer = self.client.producer(self.topic)
        self.producer.send("1", key="a").result()

    def test_a_table_is_a_mapping_until_its_client_is_closed(self) -> None:
        table = self.client.table(self.topic)
        for key in table:
            table.wait_for(self.producer.send("2", key=key + b"b").result())
        self.assertEqual((len(table), table["ab"].text(), "c" in table, table.is_caught_up), (2, "2", False, True))
        with self.assertRaisesRegex(thalweg.Error, "delayed"):
            table.wait_for(self.producer.send("3", key="a", delay=timedelta(hours=1)).result())
        self.client.close()
        with self.assertRaisesRegex(thalweg.Error, "CLOSED"):
            table.get("a")

    def test_a_value_with_a_schema_is_decoded_from_its_record(self) -> None:
        value = self.client.encode(f"{self.topic}-value", {"price": 3}, thalweg.Schema("json", "{}"))
        self.producer.send(value, key="a").result()
        self.assertEqual(self.client.decode(self.client.table(self.topic)["a"]), {"price": 3})

    def test_a_forked_process_cannot_read_values_that_no_thread_updates(self) -> None:
        printed = subprocess.check_output([sys.executable, "-c", FORKS, self.topic], text=True, timeout=120)
        self.assertEqual(printed.split(), ["UNSUPPORTED", "1"])

    async def test_cancelling_the_load_cancels_its_callback(self) -> None:
        began, ended = asyncio.Event(), asyncio.Event()

        async def hang(_: thalweg.Change) -> None:
            began.set()
            try:
                await asyncio.Event().wait()
            finally:
                ended.set()

        async with thalweg.aio.Client() as client, asyncio.timeout(120):
            loading = asyncio.create_task(client.table(self.topic, on_change=hang))
            await began.wait()
            loading.cancel()
            await ended.wait()
            self.assertTrue(loading.cancelled())

    async def test_a_callback_cannot_wait_for_its_own_table(self) -> None:
        async def wait(change: thalweg.Change) -> None:
            if change.key == b"b":
                await table.catch_up()

        async with thalweg.aio.Client() as client:
            table = await client.table(self.topic, on_change=wait)
            with self.assertRaisesRegex(thalweg.Error, "cannot wait for its own table"):
                await table.wait_for(self.producer.send("2", key="b").result())
