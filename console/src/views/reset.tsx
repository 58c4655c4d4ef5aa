/** Moves the offsets of a group or a queue, after a preview. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { OffsetSpec } from "../../gen/consumer_pb.js";
import { GroupKind, type ResetOffsetsRequestSchema, type ResetResult } from "../../gen/group_pb.js";
import { failedItems, groups, PartlyFailed } from "../api.js";
import { count, plural } from "../format.js";
import { useLoad, useSettled } from "../load.js";
import { keyOf } from "../progress.js";
import { type Closable, Dialog, Field, type Values } from "../ui/form.js";
import { Banner, Empty, Loaded, Name, None } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";

type Request = MessageInitShape<typeof ResetOffsetsRequestSchema>;

/** A consumer group or a queue. */
export interface Resettable {
  groupId: string;
  kind: GroupKind;
  topics: string[];
  /** The number of its members or workers. */
  members: number;
}

/** The new position. `undefined` while its field is not filled in. */
function target({ to = "latest", number = "", time = "" }: Values): Request["to"] {
  if (to === "offset" || to === "shiftBy")
    return /^-?\d{1,18}$/.test(number) ? { case: to, value: BigInt(number) } : undefined;
  if (to !== "time")
    return { case: "position", value: { spec: to === "latest" ? OffsetSpec.LATEST : OffsetSpec.EARLIEST } };
  const ms = Date.parse(time);
  return Number.isNaN(ms)
    ? undefined
    : { case: "position", value: { spec: OffsetSpec.TIMESTAMP, timestampMs: BigInt(ms) } };
}

function effect({ before, after, error }: ResetResult, isQueue: boolean): JSX.Element | string {
  if (error)
    return (
      <span class="bad">
        <Name text={error.message} />
      </span>
    );
  if (before === undefined) return `Starts at ${count(after)}`;
  if (isQueue) {
    // Some records after a queue's start may be done already.
    return after > before ? `Skips up to ${plural(after - before, "record")}` : `Delivers all from ${count(after)} on`;
  }
  if (before === after) return <None>No change</None>;
  return after > before
    ? `Skips ${plural(after - before, "record")}`
    : `Reads ${plural(before - after, "record")} again`;
}

const COLUMNS: Column<ResetResult>[] = [
  ["Partition", (row) => `${row.topic} ${row.partition}`, "name"],
  ["Now", (row) => (row.before === undefined ? <None /> : count(row.before)), "number wide-only"],
  ["New", (row) => (row.error ? <None /> : count(row.after)), "number wide-only"],
];

/** Says that a group or a queue cannot change now. */
export function HasMembers({ kind, members }: Pick<Resettable, "kind" | "members">): JSX.Element {
  if (kind === GroupKind.QUEUE) {
    return (
      <Banner tone="warning" state={`The queue has ${plural(members, "worker")}.`} next="Stop its workers first." />
    );
  }
  const state = `The group has ${plural(members, "member")}.`;
  return <Banner tone="warning" state={state} next="Stop its consumers first. Its offsets can then change." />;
}

/** The dialog. Its preview is the broker's dry run, and it writes exactly those offsets. */
export function ResetDialog({
  group,
  onDone,
  close,
}: Closable & { group: Resettable; onDone: () => void }): JSX.Element {
  const [values, setValues] = useState<Values>({});
  const settled = useSettled(values);
  const { groupId, kind, topics, members } = group;
  const isQueue = kind === GroupKind.QUEUE;
  const request = {
    groupId,
    kind,
    to: target(settled),
    topics: settled.topic ? [{ topic: settled.topic }] : [],
  };
  const [unticked, setUnticked] = useState(new Set<string>());
  const hasMembers = members > 0;
  const canPreview = request.to !== undefined && !hasMembers;
  const preview = useLoad(
    JSON.stringify([settled.to, settled.number, settled.time, settled.topic, canPreview]),
    async (call) => (canPreview ? (await groups.resetOffsets({ ...request, dryRun: true }, call)).results : []),
    0,
  );
  const possible = preview.value?.filter((row) => !row.error) ?? [];
  const chosen = possible.filter((row) => !unticked.has(keyOf(row)));
  const tick = (row: ResetResult): JSX.Element => (
    <input
      type="checkbox"
      aria-label={`Partition ${row.partition} of ${row.topic}`}
      disabled={!!row.error}
      checked={!row.error && !unticked.has(keyOf(row))}
      onInput={(event) => {
        // The preview stays as it is.
        event.stopPropagation();
        const next = new Set(unticked);
        if (!next.delete(keyOf(row))) next.add(keyOf(row));
        setUnticked(next);
      }}
    />
  );
  const reset = async (): Promise<string> => {
    const offsets = chosen.map(({ topic, partition, after }) => ({ topic, partition, offset: after }));
    const { results } = await groups.resetOffsets({
      groupId,
      kind,
      to: { case: "offsets", value: { offsets } },
    });
    onDone();
    const failed = failedItems(results, ({ topic, partition }) => `Partition ${partition} of ${topic}`);
    if (failed.length > 0) {
      throw new PartlyFailed(`${count(failed.length)} of ${plural(results.length, "offset")} did not change.`, failed);
    }
    return `Reset ${plural(results.length, "offset")}.`;
  };
  const { to } = values;
  // Only what the preview shows can be done.
  const isBlocked = values !== settled || chosen.length === 0;
  return (
    <Dialog
      title={isQueue ? `Reset ${groupId}` : `Reset the offsets of ${groupId}`}
      submit="Reset"
      isDangerous
      isBlocked={isBlocked}
      onChange={setValues}
      onSubmit={reset}
      close={close}
    >
      {isQueue && <p>The queue delivers all records from the new offsets on. Earlier dead records stay listed.</p>}
      <div class="columns">
        <Field label="Move to">
          <select name="to">
            <option value="latest">The end: skip everything</option>
            <option value="earliest">The start: read all again</option>
            <option value="time">A time</option>
            <option value="offset">An offset</option>
            <option value="shiftBy">Some records on or back</option>
          </select>
        </Field>
        <Field label="Topic">
          <select name="topic">
            <option value="">{isQueue ? "All that the queue reads" : "All with a committed offset"}</option>
            {topics.map((topic) => (
              <option key={topic}>{topic}</option>
            ))}
          </select>
        </Field>
      </div>
      {to === "time" && (
        <Field label="Time" hint="In your time zone.">
          <input name="time" type="datetime-local" step={1} required />
        </Field>
      )}
      {to === "offset" && (
        <Field label="Offset">
          <input name="number" type="number" min={0} required />
        </Field>
      )}
      {to === "shiftBy" && (
        <Field label="Records" hint="A negative number goes back.">
          <input name="number" type="number" required />
        </Field>
      )}
      <div class="bytes-head">
        <h3>Preview</h3>
        {possible.length > 1 && (
          <button
            type="button"
            class="small"
            onClick={() => setUnticked(new Set(chosen.length > 0 ? possible.map(keyOf) : []))}
          >
            {chosen.length > 0 ? "Choose none" : "Choose all"}
          </button>
        )}
        {possible.length > 1 && (
          <small>
            {count(chosen.length)} of {plural(possible.length, "partition")} chosen
          </small>
        )}
      </div>
      {hasMembers ? (
        <HasMembers kind={kind} members={members} />
      ) : (
        <Loaded from={preview}>
          {(rows) => (
            <Table
              label="Preview"
              rows={rows}
              columns={[["Chosen", tick], ...COLUMNS, ["Effect", (row) => effect(row, isQueue), "prose"]]}
              firstRows={10}
              keyOf={keyOf}
              empty={<Empty title="Nothing would change yet." />}
            />
          )}
        </Loaded>
      )}
    </Dialog>
  );
}
