"""Reads a topic as a member of a consumer group, on one Subscribe stream. Uses only stubs generated from proto/.

Prints each record as PARTITION<TAB>OFFSET<TAB>VALUE, and what happens to the member on standard error.
"""

import argparse
import queue
import signal
import sys
import threading
import time
import uuid
from collections.abc import Callable, Iterable
from typing import Any

import grpc
from thalweg.v1 import consumer_pb2, group_pb2, group_pb2_grpc

from connect import connect

WINDOW = 2_000  # records that the server may send ahead; this limits our memory
COMMIT_EVERY = 1.0  # seconds
TICK = 0.2  # seconds between two looks at the clock and at Ctrl-C
# Pings detect that the broker's machine has failed, also while nothing else is sent.
KEEPALIVE = [
    ("grpc.keepalive_time_ms", 10_000),
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),
]


def note(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def names(topics: Iterable[group_pb2.TopicPartitions]) -> str:
    return " ".join(f"{t.topic}-{p}" for t in topics for p in t.partitions) or "nothing"


class Stop:
    """When to leave: on Ctrl-C, after so many records, or when none came for so long."""

    def __init__(self, max_records: int | None, idle_ms: int | None) -> None:
        self.left = max_records
        self.idle = idle_ms / 1000 if idle_ms else None
        self.quiet_since = time.monotonic()
        self.asked = False

    def count(self) -> None:
        self.quiet_since = time.monotonic()
        if self.left is not None:
            self.left -= 1

    def now(self) -> bool:
        quiet = time.monotonic() - self.quiet_since
        return self.asked or self.left == 0 or (self.idle is not None and quiet > self.idle)


class Member:
    """One Subscribe stream."""

    def __init__(self, groups: group_pb2_grpc.GroupServiceStub, options: group_pb2.MemberOptions, stop: Stop) -> None:
        self.stop = stop
        self.joined, self.leaving = False, False
        stop.quiet_since = time.monotonic()
        # gRPC takes our messages from here and sends them; None half-closes the stream.
        self.outbox: queue.SimpleQueue[group_pb2.SubscribeRequest | None] = queue.SimpleQueue()
        # A thread puts the server's messages here, so that we can wait for them with a timeout. WINDOW bounds it.
        self.inbox: queue.SimpleQueue[group_pb2.SubscribeResponse | Exception | None] = queue.SimpleQueue()
        self.positions: dict[tuple[str, int], group_pb2.OffsetToCommit] = {}  # printed, not committed yet
        self.sent, self.answered = 0, 0  # commits
        self.then: list[tuple[int, Callable[[], None]]] = []  # what to do when that commit is answered

        self.send(start=group_pb2.SubscribeStart(options=options))
        # `bytes` can limit the size too. Here the limit on records is enough.
        self.send(credit=consumer_pb2.FetchStreamCredit(records=WINDOW, bytes=1 << 60))
        stream = groups.Subscribe(iter(self.outbox.get, None))
        threading.Thread(target=self.receive, args=[stream], daemon=True).start()

    def send(self, **command: Any) -> None:
        self.outbox.put(group_pb2.SubscribeRequest(**command))

    def receive(self, stream: Iterable[group_pb2.SubscribeResponse]) -> None:
        try:
            for event in stream:
                self.inbox.put(event)
            self.inbox.put(None)
        except (grpc.RpcError, OSError) as error:  # OSError: the file of the token cannot be read
            self.inbox.put(error)

    def run(self) -> None:
        """Until the member has left. Raises grpc.RpcError when the stream breaks."""
        next_commit = time.monotonic() + COMMIT_EVERY
        while True:
            try:
                event = self.inbox.get(timeout=TICK)
                if event is None:
                    return
                if isinstance(event, Exception):
                    raise event
                self.handle(event)
            except queue.Empty:
                pass
            if self.stop.now() and not self.leaving:
                # Leave: commit, wait for the answer, half-close. Other members get the partitions at once.
                self.leaving = True
                self.commit(then=lambda: self.outbox.put(None))
            elif time.monotonic() > next_commit:
                self.commit()
                next_commit = time.monotonic() + COMMIT_EVERY

    def handle(self, event: group_pb2.SubscribeResponse) -> None:
        match event.WhichOneof("event"):
            case "joined":
                self.joined = True
                note(f"joined as {event.joined.member_id}")
            case "assigned":
                note("assigned " + " ".join(f"{a.topic}-{a.partition}" for a in event.assigned.partitions))
            case "records":
                self.process(event.records)
            case "revoke":
                # The server sends no more records of these partitions. Commit what is printed, then give the partitions
                # back. The next owner continues at the committed offsets.
                revoke = event.revoke
                note(f"revoked {names(revoke.partitions)}")
                revoked = group_pb2.SubscribeRevoked(revocation_id=revoke.revocation_id)
                self.commit(then=lambda: self.send(revoked=revoked))
            case "lost":
                # It is too late to commit. The next owner reads the uncommitted records again.
                note(f"lost {names(event.lost.partitions)}: {event.lost.error.message}")
                for topic in event.lost.partitions:
                    for partition in topic.partitions:
                        self.positions.pop((topic.topic, partition), None)
            case "committed":
                committed = event.committed
                for error in [committed.error, *(failure.error for failure in committed.failures)]:
                    if error.code:
                        note(f"not committed: {error.message}")
                self.answered = committed.commit_id
                self.run_answered()
            case "heartbeat":
                pass  # shows that the stream works while there are no records

    def process(self, data: consumer_pb2.PartitionData) -> None:
        if data.HasField("error"):
            note(f"{data.topic}-{data.partition} cannot be read: {data.error.message}")
            return
        for record in data.records.records:
            if self.leaving or self.stop.now():
                return  # not printed, so not committed: the partition's next owner reads it
            print(f"{data.partition}\t{record.offset}\t{record.value.decode(errors='replace')}", flush=True)
            self.stop.count()
            self.positions[data.topic, data.partition] = group_pb2.OffsetToCommit(
                topic=data.topic, partition=data.partition, offset=record.offset + 1
            )
        # Grant credit for as many more. This also shows that the member processes records (max.poll.interval.ms).
        self.send(credit=consumer_pb2.FetchStreamCredit(records=len(data.records.records)))

    def commit(self, then: Callable[[], None] | None = None) -> None:
        """Commits what was printed; calls `then` when that, and every commit before, is answered."""
        if self.positions:
            self.sent += 1
            self.send(commit=group_pb2.SubscribeCommit(commit_id=self.sent, offsets=self.positions.values()))
            self.positions.clear()
        if then:
            self.then.append((self.sent, then))
            self.run_answered()

    def run_answered(self) -> None:
        while self.then and self.then[0][0] <= self.answered:
            self.then.pop(0)[1]()


def main() -> None:
    parser = argparse.ArgumentParser(prog="run.sh HOST:PORT consume")
    parser.add_argument("endpoint")
    parser.add_argument("--topic", default="orders")
    parser.add_argument("--group", default="examples")
    parser.add_argument("--max-records", type=int, help="leave after so many")
    parser.add_argument("--idle-ms", type=int, help="leave after so long without a record")
    args = parser.parse_args()

    stop = Stop(args.max_records, args.idle_ms)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: setattr(stop, "asked", True))

    options = group_pb2.MemberOptions(
        group_id=args.group,
        member_id=str(uuid.uuid4()),
        client_id="python-example",
        subscription=group_pb2.GroupSubscription(topics=[args.topic]),
        offset_reset=group_pb2.OFFSET_RESET_EARLIEST,
    )
    with connect(args.endpoint, KEEPALIVE) as channel:
        groups = group_pb2_grpc.GroupServiceStub(channel)
        while True:
            member = Member(groups, options, stop)
            try:
                return member.run()
            except grpc.RpcError as error:
                # When a token expires, its streams end. The new stream uses the renewed token.
                expired = member.joined and error.code() == grpc.StatusCode.UNAUTHENTICATED
                if stop.asked or not (expired or error.code() == grpc.StatusCode.UNAVAILABLE):
                    sys.exit(f"{error.code().name}: {error.details()}")
                # Open a new stream with the same member id. It continues at the committed offsets.
                note(f"the stream broke; opening a new one: {error.details()}")
                time.sleep(1)


if __name__ == "__main__":
    main()
