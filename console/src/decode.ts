/** Decodes records that are in no topic yet, so that a search cannot return them. */
import { equals } from "@bufbuild/protobuf";
import { RecordSchema } from "../gen/common_pb.js";
import { schemas } from "./api.js";
import { sizeOf } from "./browse.js";
import type { Decodable } from "./reader.js";

/** The size of a request, unless one record is larger. nginx accepts 1 MiB by default. */
const REQUEST_BYTES = 512 * 1024;
/** The timeout of a call. The list waits for it. */
const TIMEOUT_MS = 5000;

/** The first rows that fit into one request. */
function firstRequest(rows: Decodable[]): Decodable[] {
  let size = 0;
  return rows.filter((row, index) => {
    size += sizeOf(row);
    return index === 0 || size <= REQUEST_BYTES;
  });
}

/** Sets `decoded` in each row. It reuses the results in `earlier`. After an error, some rows have none. */
export async function decodeRows(rows: Decodable[], earlier: Decodable[], signal: AbortSignal): Promise<void> {
  for (const row of rows) {
    row.decoded = earlier.find(({ record, decoded }) => decoded && equals(RecordSchema, record, row.record))?.decoded;
  }
  const missing = rows.filter((row) => !row.decoded);
  while (missing.length > 0) {
    const request = { records: firstRequest(missing).map((row) => row.record) };
    // The response has at least the first record.
    const { records } = await schemas.decodeRecords(request, { signal, timeoutMs: TIMEOUT_MS });
    for (const [index, row] of missing.splice(0, records.length).entries()) row.decoded = records[index];
  }
}
