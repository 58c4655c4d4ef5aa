"""Reads a topic, processes its records and writes the results to other topics, so that each result counts exactly once.

Uses unary calls, plain records, and only stubs generated from proto/. Each transaction has the results of one poll and
the consumer offsets up to that poll. If this program is killed at any moment, start it again: it continues after its last
committed transaction. Readers get every result once.
"""

import argparse
import signal
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any

import grpc
from thalweg.v1 import (
    common_pb2,
    group_pb2,
    group_pb2_grpc,
    producer_pb2,
    producer_pb2_grpc,
    transaction_pb2,
    transaction_pb2_grpc,
)

from connect import connect
from produce import create_topic

TIMEOUT = 15  # seconds for one attempt
GIVE_UP = 120  # seconds for all attempts of a call
# After these errors the call is repeated. A repeated call never counts twice.
REPEAT = {grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED}


def call(method: Callable[..., Any], request: Any) -> Any:
    """Repeats a call until a server gives an answer."""
    pause, deadline = 0.1, time.monotonic() + GIVE_UP
    while True:
        try:
            return method(request, timeout=TIMEOUT)
        except grpc.RpcError as error:
            if error.code() not in REPEAT or time.monotonic() > deadline:
                raise
            time.sleep(pause)
            pause = min(2 * pause, 2.0)


class Producer:
    """A transactional producer. Its first call begins a transaction, and `end` ends it."""

    def __init__(self, channel: grpc.Channel, name: str) -> None:
        self.name = name
        self.producers = producer_pb2_grpc.ProducerServiceStub(channel)
        self.transactions = transaction_pb2_grpc.TransactionServiceStub(channel)
        # Also aborts the transaction that an earlier process with this name has left open.
        self.use(call(self.producers.InitProducer, producer_pb2.InitProducerRequest(transactional_id=name)))

    def use(self, identity: producer_pb2.InitProducerResponse | transaction_pb2.EndTransactionResponse) -> None:
        """Takes the producer id and epoch for the next transaction."""
        self.id, self.epoch = identity.producer_id, identity.producer_epoch
        # How many records of the transaction each partition has.
        self.written: Counter[tuple[str, int]] = Counter()

    def send(self, topic: str, partition: int, records: list[common_pb2.Record]) -> None:
        sequence = producer_pb2.ProducerSequence(
            producer_id=self.id, producer_epoch=self.epoch, sequence=self.written[topic, partition]
        )
        request = producer_pb2.ProduceRequest(
            topic=topic,
            partition=partition,
            records=common_pb2.RecordSet(records=records),
            producer=sequence,
            transactional_id=self.name,
        )
        call(self.producers.Produce, request)
        self.written[topic, partition] += len(records)

    def add_offsets(self, commit: group_pb2.CommitOffsetsRequest) -> None:
        request = transaction_pb2.AddOffsetsRequest(
            transactional_id=self.name, producer_id=self.id, producer_epoch=self.epoch, commit=commit
        )
        # This fails if the group has given a partition to another member. The transaction must then not be committed.
        call(self.transactions.AddOffsets, request)

    def end(self, outcome: transaction_pb2.TransactionOutcome) -> None:
        request = transaction_pb2.EndTransactionRequest(
            transactional_id=self.name, producer_id=self.id, producer_epoch=self.epoch, outcome=outcome
        )
        self.use(call(self.transactions.EndTransaction, request))


def process(records: Iterable[common_pb2.Record]) -> list[common_pb2.Record]:
    return [common_pb2.Record(key=record.key, value=b"processed " + record.value) for record in records]


def main() -> None:
    parser = argparse.ArgumentParser(prog="run.sh HOST:PORT exactly_once")
    parser.add_argument("endpoint")
    parser.add_argument("--topic", default="orders", help="to read")
    parser.add_argument(
        "--to", nargs="+", default=["invoices", "audit"], help="topics to write; created if they do not exist"
    )
    parser.add_argument("--partitions", type=int, default=6, help="of the topics, which must all have the same number")
    parser.add_argument("--group", default="billing", help="the same for all instances")
    parser.add_argument("--name", default="billing", help="unique to this instance, and the same after a restart")
    args = parser.parse_args()

    stopping = False

    def stop(*_: object) -> None:
        nonlocal stopping
        stopping = True

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, stop)

    with connect(args.endpoint) as channel:
        for topic in [args.topic, *args.to]:
            create_topic(channel, topic, args.partitions)
        groups = group_pb2_grpc.GroupServiceStub(channel)
        options = group_pb2.MemberOptions(
            group_id=args.group,
            # A restarted process with the same member id gets its partitions back at once.
            member_id=args.name,
            subscription=group_pb2.GroupSubscription(topics=[args.topic]),
            offset_reset=group_pb2.OFFSET_RESET_EARLIEST,
            isolation_level=common_pb2.ISOLATION_LEVEL_READ_COMMITTED,
        )
        member = call(groups.Join, group_pb2.JoinRequest(options=options))
        # This fences the last process with this name, so the group must first have accepted this one.
        producer = Producer(channel, args.name)
        cursor = member.cursor
        print("ready", flush=True)
        while not stopping:
            poll = group_pb2.PollRequest(group_id=args.group, member_id=member.member_id, cursor=cursor)
            answer = call(groups.Poll, poll)
            if answer.partitions:
                try:
                    for data in answer.partitions:
                        if data.HasField("error"):
                            sys.exit(f"{data.topic}-{data.partition} cannot be read: {data.error.message}")
                        for topic in args.to if data.records.records else []:
                            producer.send(topic, data.partition, process(data.records.records))
                    producer.add_offsets(
                        group_pb2.CommitOffsetsRequest(
                            group_id=args.group,
                            member_id=member.member_id,
                            member_epoch=answer.member_epoch,
                            cursor=answer.cursor,
                        )
                    )
                    producer.end(transaction_pb2.TRANSACTION_OUTCOME_COMMIT)
                except grpc.RpcError as error:
                    # ABORTED: the transaction took too long, or an operator has aborted it. After other errors, such as those
                    # of a producer that was replaced, this program ends.
                    if error.code() != grpc.StatusCode.ABORTED:
                        raise
                    producer.end(transaction_pb2.TRANSACTION_OUTCOME_ABORT)
                    # The old cursor gives the same records again.
                    continue
            cursor = answer.cursor
        groups.Leave(group_pb2.LeaveRequest(group_id=args.group, member_id=member.member_id), timeout=TIMEOUT)


if __name__ == "__main__":
    main()
