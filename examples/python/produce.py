"""Writes numbered records to a topic."""

import argparse

import thalweg

parser = argparse.ArgumentParser(prog="run.sh HOST:PORT produce")
parser.add_argument("endpoint")
parser.add_argument("--topic", default="orders", help="is created if it does not exist")
parser.add_argument("--partitions", type=int, default=6, help="of a topic that is created")
parser.add_argument("--records", type=int, default=1000)
parser.add_argument("--prefix", default="python", help="record i is PREFIX-i")
args = parser.parse_args()

with thalweg.Client(args.endpoint) as client:
    client.create_topic(args.topic, partitions=args.partitions, exist_ok=True)
    # The end of this block waits for all acknowledgements.
    with client.producer(args.topic) as producer:
        for number in range(args.records):
            producer.send(f"{args.prefix}-{number}", key=f"key-{number % 100}")
print(f"sent {args.records} records to {args.topic}")
