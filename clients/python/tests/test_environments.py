"""The library in forked processes, at the end of a program, and under gunicorn with gevent."""

import itertools
import json
import os
import socket
import subprocess
import sys
import unittest
import urllib.request
import uuid
from concurrent.futures import ThreadPoolExecutor

import thalweg

PREAMBLE = """import asyncio, atexit, datetime, multiprocessing, os, threading, thalweg, thalweg.aio
TOPIC, fork = os.environ["TOPIC"], multiprocessing.get_context("fork")
MINUTE = datetime.timedelta(minutes=1)
def in_child(job):
    (child := fork.Process(target=job)).start()
    child.join()
"""
FORKS_IN_A_HANDLER = """
client = thalweg.Client()
producer = client.producer(TOPIC)
producer.send("parent").result()
def handle(record):
    in_child(lambda: producer.send("inherited"))
    in_child(lambda: thalweg.Client().producer(TOPIC).send("own"))
    producer.send("parent again").result()
    consumer.stop()
(consumer := client.consumer(TOPIC, group=TOPIC)).run(handle)
"""


class Environments(unittest.TestCase):
    def setUp(self):
        self.client, self.topic = self.enterContext(thalweg.Client()), uuid.uuid4().hex
        self.client.create_topic(self.topic)
        self.variables = os.environ | {"TOPIC": self.topic}

    def run_program(self, code):
        """Returns the stored values and the log."""
        command = [sys.executable, "-c", PREAMBLE + code]
        ended = subprocess.run(command, env=self.variables, capture_output=True, text=True, timeout=120, check=False)
        self.assertEqual(ended.returncode, 0, ended.stderr)
        return [record.text() for record in self.client.read(self.topic, until_end=True)], ended.stderr

    def test_children_use_an_inherited_producer_or_their_own_and_write_their_buffers(self):
        self.assertEqual(self.run_program(FORKS_IN_A_HANDLER)[0], ["parent", "inherited", "own", "parent again"])

    def test_without_the_fork_support_of_grpc_children_say_why_they_cannot(self):
        self.variables["GRPC_ENABLE_FORK_SUPPORT"] = "0"
        stored, log = self.run_program(FORKS_IN_A_HANDLER)
        self.assertEqual(stored, ["parent", "parent again"])
        self.assertIn("was forked while a client was connected", log)

    def test_a_fork_after_close_works(self):
        code = """
with thalweg.Client() as client:
    client.producer(TOPIC).send("parent")
in_child(lambda: thalweg.Client().producer(TOPIC, linger=MINUTE).send("child"))"""
        self.assertEqual(self.run_program(code)[0], ["parent", "child"])

    def test_a_child_does_not_write_the_buffer_of_its_parent_and_logs_its_own_failures(self):
        code = """
producer = thalweg.Client().producer(TOPIC, linger=MINUTE)
producer.send("parent")
in_child(lambda: producer.send("x" * 2_000_000))"""
        stored, log = self.run_program(code)
        self.assertEqual((stored, "MESSAGE_TOO_LARGE" in log), (["parent"], True))

    def test_a_loss_fails_only_the_process_that_has_sent_the_record(self):
        code = """
import contextlib
producer = thalweg.Client().producer(TOPIC)
def status(value):
    (child := fork.Process(target=producer.send, args=[value])).start()
    child.join()
    return child.exitcode
lost = producer.send("x" * 2_000_000)
while not lost.done():
    threading.Event().wait(0.01)
assert status("small") == 0
with contextlib.suppress(thalweg.Error):
    lost.result()
assert status("x" * 2_000_000) == 120"""
        self.assertEqual(self.run_program(code)[0], ["small"])

    def test_the_workers_of_a_pool_write_their_buffers_when_it_terminates_them(self):
        code = """
producer = thalweg.Client().producer(TOPIC, linger=MINUTE)
def job(value):
    producer.send(value)
with fork.Pool(2) as pool:
    pool.map(job, "abcd")"""
        self.assertEqual(sorted(self.run_program(code)[0]), list("abcd"))

    def test_a_daemon_thread_that_goes_on_sending_does_not_keep_the_process_alive(self):
        code = """
producer = thalweg.Client().producer(TOPIC)
producer.send("main")
def forever():
    while True:
        producer.send("daemon").result()
threading.Thread(target=forever, daemon=True).start()"""
        self.assertEqual(self.run_program(code)[0][0], "main")

    def test_threads_that_outlive_the_main_one_and_functions_of_atexit_write(self):
        code = """
async def write():
    await thalweg.aio.Client().producer(TOPIC).send("task")
def later():
    threading.main_thread().join()
    asyncio.run(write())
threading.Thread(target=later).start()
atexit.register(lambda: thalweg.Client().producer(TOPIC).send("atexit"))"""
        self.assertEqual(self.run_program(code)[0], ["task", "atexit"])

    def test_a_loss_that_the_program_has_not_seen_fails_the_process_after_all_its_cleanup(self):
        code = """
import atexit, gc, os, sys
class Finalized:
    def __del__(self, write=os.write):
        write(2, b"finalizer")
kept = Finalized()
@atexit.register
def last():
    sys.stderr.flush()
    print("handler", file=sys.stderr, flush=True)
import thalweg, time
delivery = thalweg.Client().producer(os.environ["TOPIC"]).send("x" * 2_000_000)
"""
        dropped = "while not delivery.done(): time.sleep(0.01)\ndel delivery\ntime.sleep(1)\ngc.collect()"
        for ending in ("", dropped):
            command = [sys.executable, "-c", code + ending]
            ended = subprocess.run(command, env=self.variables, capture_output=True, timeout=120, check=False)
            self.assertEqual(ended.returncode, 120, ended.stderr)
            self.assertRegex(ended.stderr, rb"(?s)MESSAGE_TOO_LARGE.*handler.*finalizer")

    def test_a_child_fails_after_its_cleanup_if_it_has_not_seen_a_loss(self):
        expected = {"loses": 120, "loses_in_a_late_thread": 120, "pool_worker": 120}
        expected |= {"writes": 0, "sees_the_loss": 0, "exits_with_7": 7, "exits_immediately": 3}
        for method in ("fork", "forkserver", "spawn"):
            with self.subTest(method=method):
                command = [sys.executable, "tests/children.py", method]
                ended = subprocess.run(command, env=self.variables, capture_output=True, timeout=120, check=False)
                self.assertEqual(ended.returncode, 0, ended.stderr)
                self.assertEqual(json.loads(ended.stdout), expected, ended.stderr)

    def test_a_loss_that_the_program_has_seen_leaves_the_exit_status_alone(self):
        code = """
import contextlib
producer = thalweg.Client().producer(TOPIC)
with contextlib.suppress(thalweg.Error):
    producer.send("x" * 2_000_000).result()
with contextlib.suppress(thalweg.Error):
    producer.send("x" * 2_000_000)
    producer.flush()
producer.send("small")"""
        self.assertEqual(self.run_program(code)[0], ["small"])

    def test_a_client_from_before_the_patch_of_gevent_refuses_and_a_later_one_works(self):
        code = """
early = thalweg.Client().producer(TOPIC)
from gevent import monkey
monkey.patch_all()
try:
    early.send("early")
except thalweg.Error as error:
    thalweg.Client().producer(TOPIC).send(error.message).result()"""
        self.assertIn("--preload", self.run_program(code)[0][0])

    def test_a_service_runs_under_gunicorn_with_gevent(self):
        self.client.grow_topic(self.topic, 4)
        self.client.create_topic(f"{self.topic}-invoices")
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        flags = (
            f"--worker-class=gevent --workers=2 --bind=fd://{listener.fileno()} --pythonpath=tests --no-control-socket"
        )
        command = [sys.executable, "-m", "gunicorn", "--log-level=warning", *flags.split(), "service:application"]
        gunicorn = self.enterContext(subprocess.Popen(command, env=self.variables, pass_fds=[listener.fileno()]))
        self.addCleanup(gunicorn.terminate)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def order(number):
            with opener.open(f"http://127.0.0.1:{listener.getsockname()[1]}/?{number}", timeout=60) as answer:
                return answer.status

        with ThreadPoolExecutor(20) as pool:
            self.assertEqual(set(pool.map(order, range(100))), {200})
        invoices = itertools.islice(self.client.read(f"{self.topic}-invoices"), 100)
        self.assertEqual(sorted(int(record.text()) for record in invoices), list(range(100)))
        gunicorn.terminate()
        self.assertEqual(gunicorn.wait(60), 0)
        self.assertEqual(sum(one.committed for one in self.client.group_lag(self.topic) if one.committed), 100)
