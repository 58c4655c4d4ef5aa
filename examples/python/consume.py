"""Reads a topic as a member of a group. Prints PARTITION<TAB>OFFSET<TAB>VALUE, and the member's partitions."""

import argparse
import logging
import signal

import thalweg

parser = argparse.ArgumentParser(prog="run.sh HOST:PORT consume")
parser.add_argument("endpoint")
parser.add_argument("--topic", default="orders")
parser.add_argument("--group", default="examples")
parser.add_argument("--max-records", type=int, help="leave after so many")
parser.add_argument("--idle-ms", type=int, default=0, help="leave after so long without a record")
args = parser.parse_args()
logging.basicConfig(level=logging.INFO, format="%(message)s")

with thalweg.Client(args.endpoint) as client:
    consumer = client.consumer(args.topic, group=args.group)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGALRM):
        signal.signal(number, lambda *_: consumer.stop())
    signal.setitimer(signal.ITIMER_REAL, args.idle_ms / 1000)
    for count, record in enumerate(consumer, 1):
        print(record.partition, record.offset, (record.value or b"").decode(errors="replace"), sep="\t", flush=True)
        signal.setitimer(signal.ITIMER_REAL, args.idle_ms / 1000)
        if count == args.max_records:
            consumer.stop()
