"""The library in forked processes, at the end of a program, and under gunicorn with gevent."""

import itertools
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

    def run_program(self, code, python=sys.executable):
        """Returns the stored values and the log."""
        command = [python, "-c", PREAMBLE + code]
        ended = subprocess.run(command, env=self.variables, capture_output=True, text=True, timeout=120, check=False)
        self.assertEqual(ended.returncode, 0, ended.stderr)
        return [record.text() for record in self.client.read(self.topic, until_end=True)], ended.stderr

    def test_children_use_an_inherited_producer_or_their_own_and_write_their_buffers(self):
        self.assertEqual(self.run_program(FORKS_IN_A_HANDLER)[0], ["parent", "inherited", "own", "parent again"])

    def test_with_the_oldest_grpcio_children_say_why_they_cannot(self):
        stored, log = self.run_program(FORKS_IN_A_HANDLER, os.environ["OLDEST_PYTHON"])
        self.assertEqual(stored, ["parent", "parent again"])
        self.assertIn("was forked while a client was connected", log)

    def test_with_the_oldest_grpcio_a_fork_after_close_works(self):
        code = """
with thalweg.Client() as client:
    client.producer(TOPIC).send("parent")
in_child(lambda: thalweg.Client().producer(TOPIC, linger=MINUTE).send("child"))"""
        self.assertEqual(self.run_program(code, os.environ["OLDEST_PYTHON"])[0], ["parent", "child"])

    def test_a_child_does_not_write_the_buffer_of_its_parent_and_logs_its_own_failures(self):
        code = """
producer = thalweg.Client().producer(TOPIC, linger=MINUTE)
producer.send("parent")
in_child(lambda: producer.send("x" * 2_000_000))"""
        stored, log = self.run_program(code)
        self.assertEqual((stored, "MESSAGE_TOO_LARGE" in log), (["parent"], True))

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
