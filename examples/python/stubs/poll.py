"""Reads a topic as a member of a consumer group, with unary calls only, for networks without bidirectional streams.

Prints each record as PARTITION<TAB>OFFSET<TAB>VALUE, and what happens to the member on standard error.
"""

import argparse
import signal
import sys
import time
from collections.abc import Iterable

import grpc
from thalweg.v1 import group_pb2, group_pb2_grpc

from connect import connect

HEARTBEAT_EVERY = 10  # seconds; well below the session timeout, which is 45 s unless Join says otherwise


def note(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def names(topics: Iterable[group_pb2.TopicPartitions]) -> str:
    return " ".join(f"{t.topic}-{p}" for t in topics for p in t.partitions)


def main() -> None:
    parser = argparse.ArgumentParser(prog="run.sh HOST:PORT poll")
    parser.add_argument("endpoint")
    parser.add_argument("--topic", default="orders")
    parser.add_argument("--group", default="examples")
    parser.add_argument("--max-records", type=int, default=sys.maxsize, help="leave when at least so many came")
    parser.add_argument("--idle-ms", type=int, default=sys.maxsize, help="leave after so long without a record")
    args = parser.parse_args()

    stopping = False

    def stop(*_: object) -> None:
        nonlocal stopping
        stopping = True

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, stop)

    with connect(args.endpoint) as channel:
        groups = group_pb2_grpc.GroupServiceStub(channel)
        options = group_pb2.MemberOptions(
            group_id=args.group,
            client_id="python-poll-example",
            subscription=group_pb2.GroupSubscription(topics=[args.topic]),
            offset_reset=group_pb2.OFFSET_RESET_EARLIEST,
        )
        member = groups.Join(group_pb2.JoinRequest(options=options), timeout=30)
        note(f"joined as {member.member_id}")

        # The cursor has the member's whole state, so any broker can answer any poll. A poll is also a heartbeat, and
        # tells that the records of earlier polls are processed.
        cursor, count, quiet_since = member.cursor, 0, time.monotonic()
        while not stopping and count < args.max_records and (time.monotonic() - quiet_since) * 1000 < args.idle_ms:
            poll = group_pb2.PollRequest(group_id=args.group, member_id=member.member_id, cursor=cursor)
            try:
                answer = groups.Poll(poll, timeout=30)
            except grpc.RpcError as error:
                # For example, no partition of the member has a leader. The same cursor skips nothing.
                if error.code() != grpc.StatusCode.UNAVAILABLE:
                    raise
                note(f"cannot poll; retrying: {error.details()}")
                time.sleep(1)
                continue
            for verb, topics in [("assigned", answer.assigned), ("revoked", answer.revoking), ("lost", answer.lost)]:
                if topics:
                    note(f"{verb} {names(topics)}")
            alive = time.monotonic()
            for data in answer.partitions:
                if data.HasField("error"):
                    note(f"{data.topic}-{data.partition} cannot be read: {data.error.message}")
                for record in data.records.records:
                    print(f"{data.partition}\t{record.offset}\t{record.value.decode(errors='replace')}", flush=True)
                    count += 1
                    quiet_since = time.monotonic()
                    # If the records of one poll take long to process, heartbeats keep the member in the group.
                    if quiet_since - alive > HEARTBEAT_EVERY:
                        groups.Heartbeat(
                            group_pb2.HeartbeatRequest(
                                group_id=args.group, member_id=member.member_id, member_epoch=answer.member_epoch
                            ),
                            timeout=30,
                        )
                        alive = quiet_since
            cursor = answer.cursor
            # Everything up to this cursor is printed. Commit it before the next poll, because that poll gives back the
            # revoked partitions.
            if answer.partitions or answer.revoking:
                commit = group_pb2.CommitOffsetsRequest(
                    group_id=args.group, member_id=member.member_id, member_epoch=answer.member_epoch, cursor=cursor
                )
                try:
                    groups.CommitOffsets(commit, timeout=30)
                except grpc.RpcError as error:
                    # Another member has one of the partitions now, and reads its uncommitted records again.
                    if ("thalweg-error-code", "STALE_MEMBER_EPOCH") not in (error.trailing_metadata() or ()):
                        raise
                    note(f"not committed: {error.details()}")

        groups.Leave(group_pb2.LeaveRequest(group_id=args.group, member_id=member.member_id), timeout=30)
    note(f"left after {count} records")


if __name__ == "__main__":
    main()
