"""Reads a topic and writes results to other topics. Each result counts once, even if this program is killed."""

import argparse
import signal

import thalweg

parser = argparse.ArgumentParser(prog="run.sh HOST:PORT exactly_once")
parser.add_argument("endpoint")
parser.add_argument("--topic", default="orders", help="to read")
parser.add_argument("--to", nargs="+", default=["invoices", "audit"], help="topics to write; created if necessary")
parser.add_argument("--partitions", type=int, default=6, help="of the topics, which must all have the same number")
parser.add_argument("--group", default="billing", help="the same for all instances")
parser.add_argument("--name", default="billing", help="unique to this instance, and the same after a restart")
args = parser.parse_args()


def process(record: thalweg.Record, transaction: thalweg.Transaction) -> None:
    """Writes the results of one record."""
    for topic in args.to:
        transaction.send(topic, b"processed " + (record.value or b""), partition=record.partition)


with thalweg.Client(args.endpoint) as client:
    for name in [args.topic, *args.to]:
        client.create_topic(name, partitions=args.partitions, exist_ok=True)
    # A restarted process with the same instance id gets its partitions back at once.
    consumer = client.consumer(args.topic, group=args.group, instance_id=args.name)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: consumer.stop())
    print("ready", flush=True)
    consumer.transform(client.transactional_producer(args.name), process)
