"""The checks of the migration suite. Each ends the script if it fails."""

import sys
from collections import Counter, defaultdict
from collections.abc import Mapping

from ..admin import END, START, Admin, codec_of, offsets_of
from .clients import Position, Record, Records

# The topic that both clusters compact, each at its own times.
COMPACTED = "table"


def expect(condition: object, failure: str) -> None:
    """Ends the script unless the condition is true."""
    if not condition:
        sys.exit(f"failed: {failure}")


def expect_same[Key](what: str, wanted: Mapping[Key, object], found: Mapping[Key, object]) -> None:
    """Ends the script with the first difference, if there is one."""
    different = [key for key in {**wanted, **found} if wanted.get(key) != found.get(key)]
    for key in different[:1]:
        sys.exit(f"failed: {what}: {len(different)} differ; {key} is {found.get(key)} instead of {wanted.get(key)}")


def same_batches(source: Admin, copy: Admin) -> Counter[str]:
    """Compares the bounds of all logs, and all bytes of their batches. Returns the number of batches of each codec.

    This includes leader epochs, producer ids, aborted records and markers. It leaves out the compacted topic, and a
    batch that begins before the log's start: the copy lacks its deleted records.
    """
    starts = source.offsets(START)
    expect_same("the starts of the logs", starts, copy.offsets(START))
    expect_same("the ends of the logs", source.offsets(END), copy.offsets(END))
    codecs = Counter[str]()
    for at in (at for at in starts if at[0] != COMPACTED):
        wanted, found = ({offsets_of(one): one for one in side.batches(at)} for side in (source, copy))
        for cut in [offsets for offsets in wanted if offsets.start < starts[at]]:
            del wanted[cut]
            found = {offsets: one for offsets, one in found.items() if offsets.start >= cut.stop}
        expect_same(f"the batches of {at}", wanted, found)
        codecs.update(map(codec_of, wanted.values()))
    return codecs


def compacted(records: Records) -> Records:
    """Returns the records that remain after a complete compaction."""
    latest = {record.key: at for at, record in records.items() if at.topic == COMPACTED}
    return {at: record for at, record in records.items() if at.topic != COMPACTED or latest[record.key] == at}


def as_written(stored: Records, starts: Mapping[tuple[str, int], int], outcomes: Mapping[str, Records]) -> None:
    """Compares the committed records of a cluster with those that the producers have reported."""
    allowed = outcomes["committed"] | outcomes["unknown"]
    topics = {at.topic for at in allowed}
    stored = {at: record for at, record in stored.items() if at.topic in topics}
    expect_same("the stored records", {at: allowed.get(at) for at in stored}, stored)
    # A transaction with an unknown outcome may have replaced a key.
    written = compacted(dict(sorted((outcomes["committed"] | stored).items())))
    written = {at: record for at, record in written.items() if at.offset >= starts[at.topic, at.partition]}
    expect_same("the acknowledged records", written, compacted(stored))


def continued(group: str, before: list[Position], after: list[Position], all_records: set[Position]) -> None:
    """Checks that a group has read in the new cluster exactly the records that it had not read in the old one."""
    expect_same(f"the reads of group {group} after the migration", Counter(all_records - set(before)), Counter(after))
    expect(set(before) <= all_records, f"group {group} has read records that are not committed")


def text(field: str) -> str:
    """Decodes a record's key or value."""
    return bytes.fromhex(field).decode()


def by_account(records: Records, topic: str) -> dict[str, list[Record]]:
    """Returns the records of each key in a topic."""
    accounts = defaultdict(list)
    for at, record in records.items():
        if at.topic == topic:
            accounts[text(record.key)].append(record)
    return accounts


def right_totals(records: Records) -> None:
    """Checks that each payment has exactly one total, with the number and the sum of its account's payments."""
    wanted = {}
    for account, payments in by_account(records, "payments").items():
        total = 0
        for index, payment in enumerate(payments):
            total += int(text(payment.value))
            wanted[account, index] = f"{index + 1} {total}"
    totals = by_account(records, "totals")
    found = {(account, index): text(one.value) for account in totals for index, one in enumerate(totals[account])}
    expect_same("the totals of Streams", wanted, found)
