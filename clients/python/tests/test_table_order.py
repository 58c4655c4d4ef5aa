"""The choice between the records that a key has in several partitions."""

import itertools
import json
import random
import unittest
from pathlib import Path

from thalweg import Error, Record
from thalweg._partitioner import partition_for_key
from thalweg._table_copy import Copy
from thalweg._table_order import Order, UnknownOrder
from thalweg._table_progress import Bounds, Outdated, Progress

CASES = Path(__file__).parents[3] / "tests/conformance/table-order.json"


def bounds(counts: list[int], has_broker_times: bool = False) -> Bounds:
    return Bounds(0, "id", 1, counts, has_broker_times, {}, {})


def outcome(copy: Copy, key: bytes) -> bytes | UnknownOrder | None:
    try:
        copy.order.check()
    except UnknownOrder as doubt:
        return doubt
    return copy.records[key].value if key in copy.records else None


class TableOrder(unittest.TestCase):
    def test_the_shared_cases_in_each_order_of_partitions(self) -> None:
        for case in json.loads(CASES.read_text()):
            key = case["key"].encode()
            for parts in itertools.permutations(case["partitions"]):
                copy = Copy("t", 1 << 20, Order("t", bounds(case["counts"], case["has_broker_times"])))
                for part in parts:
                    for offset, one in enumerate(part["records"], part["start"]):
                        value = None if one["value"] is None else one["value"].encode()
                        copy.apply([Record("t", part["partition"], offset, one["timestamp"], key, value, ())], None)
                starts = {part["partition"]: part["start"] for part in parts}
                copy.order.note_loaded(copy.records, starts)
                copy.drop_before(starts | dict.fromkeys(case.get("later_trims", []), 100))
                if "error" in case:
                    self.assertIn(case["error"], str(outcome(copy, key)), case["name"])
                else:
                    self.assertEqual(outcome(copy, key), case["value"] and case["value"].encode(), case["name"])

    def test_a_running_and_a_new_table_agree_and_are_never_wrong_with_one_false_witness(self) -> None:
        for seed in range(2000):
            chance = random.Random(seed)
            key, counts = chance.randbytes(4), sorted(chance.sample(range(1, 7), chance.randint(2, 4)))
            homes = [partition_for_key(key, count) for count in counts]
            partitions = [homes[at] for at in sorted(chance.choices(range(len(homes)), k=5))]
            times = list(range(5))
            fault = chance.choice(["none", "times", "partitions"])
            if fault == "times":
                times = chance.choices(times, k=5)
            elif fault == "partitions":
                partitions = chance.choices(range(counts[-1]), k=5)
            values = chance.choices([None, b"a", b"b", b"c"], k=5)
            written = [Record("t", partitions[at], at, times[at], key, values[at], ()) for at in range(5)]

            running, new = (Copy("t", 1 << 20, Order("t", bounds(counts))) for _ in range(2))
            for record in written:
                running.apply([record], None)
                running.begin_round({})
                running.end_round()
            order = chance.sample(range(counts[-1]), counts[-1])
            new.apply(sorted(written, key=lambda one: order.index(one.partition)), None)
            found = outcome(new, key)
            self.assertEqual(str(outcome(running, key)), str(found), seed)
            has_moved_back = len(list(itertools.groupby(homes))) > len(set(homes))
            if not isinstance(found, UnknownOrder) or (fault == "none" and not has_moved_back):
                self.assertEqual(found, values[-1], seed)

            if not isinstance(found, UnknownOrder):
                starts = {partition: chance.choice([0, chance.randint(1, 5)]) for partition in range(counts[-1])}
                kept = [one for one in written if one.offset >= starts[one.partition]]
                running.drop_before(starts)
                shown = outcome(running, key)
                self.assertIn(shown, [found] if written[-1] in kept else [found, None], seed)
                later = Copy("t", 1 << 20, Order("t", bounds(counts)))
                later.apply(kept, None)
                later.order.note_loaded(later.records, starts)
                if not isinstance(outcome(later, key), UnknownOrder):
                    self.assertEqual(outcome(later, key), shown, seed)

            running.drop_before(dict.fromkeys(partitions, 5))
            self.assertEqual((running.records, running._candidates, running._bytes), ({}, {}, 0), seed)

    def test_a_running_table_notices_two_false_witnesses(self) -> None:
        copy = Copy("t", 1 << 20, Order("t", bounds([2, 3])))
        copy.apply([Record("t", 1, 0, 2, b"c", None, ())], None)
        copy.begin_round({1: 1})
        copy.end_round()
        with self.assertRaisesRegex(Error, "older timestamp"):
            copy.apply([Record("t", 0, 0, 1, b"c", b"late", ())], None)

    def test_deleted_keys_fill_the_table_of_a_grown_topic_and_the_error_says_so(self) -> None:
        copy = Copy("t", 1000, Order("t", bounds([2, 4])))
        with self.assertRaisesRegex(Error, "Deleted keys count too"):
            copy.apply([Record("t", 0, at, 1, b"%d" % at, None, ()) for at in range(4)], None)

    def test_a_table_loads_again_when_writers_choose_the_timestamps_again(self) -> None:
        self.assertRaises(Outdated, Progress("t", bounds([2, 3], True)).note_bounds, bounds([2, 3]))
