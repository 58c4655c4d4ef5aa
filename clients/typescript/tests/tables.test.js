// The choice between the records that a key has in several partitions.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Copy } from "../dist/table-copy.js";
import { Order } from "../dist/table-order.js";

/** Reads the partitions in their order, and returns the key's value. */
function load({ key, counts, has_broker_times, partitions, later_trims = [] }) {
  const copy = new Copy("t", 1 << 20, new Order("t", { counts, hasBrokerTimes: has_broker_times }), console);
  for (const { partition, start, records } of partitions) {
    for (const [at, { timestamp, value }] of records.entries()) {
      const data = { key: Buffer.from(key), value: value === null ? null : Buffer.from(value), headers: [] };
      copy.apply([{ partition, offset: start + at, timestampMs: timestamp, ...data }]);
    }
  }
  copy.order.noteLoaded(copy.entries, new Map(partitions.map(({ partition, start }) => [partition, start])));
  copy.dropBefore(new Map(later_trims.map((partition) => [partition, 100])));
  copy.order.check();
  return copy.entries.get(key)?.value ?? null;
}

for (const one of JSON.parse(readFileSync(new URL("../../../tests/conformance/table-order.json", import.meta.url)))) {
  test(one.name, () => {
    // The two reversals in turn give each order of up to three partitions.
    for (let turn = 0; turn < 6; turn++) {
      one.partitions.push(...one.partitions.splice(turn % 2).reverse());
      if (one.error) assert.throws(() => load(one), new RegExp(one.error));
      else assert.equal(load(one), one.value);
    }
  });
}
