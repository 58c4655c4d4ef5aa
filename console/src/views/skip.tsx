/** Moves a group past one record, which the user sees first. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type GroupDescription, GroupKind, type GroupPartition } from "../../gen/group_pb.js";
import { checkItem, groups } from "../api.js";
import { count, localTime } from "../format.js";
import { useLoad } from "../load.js";
import { readFirst } from "../reader.js";
import type { Part } from "../schema.js";
import { preview, previewJson } from "../text.js";
import { type Closable, Dialog, Tick } from "../ui/form.js";
import { Empty, Loaded } from "../ui/parts.js";
import { OutcomeBanner } from "./record.js";
import { HasMembers } from "./reset.js";

interface SkipProps extends Closable {
  group: GroupDescription;
  at: GroupPartition;
  onDone: () => void;
}

/** The dialog. Markers of transactions are no records, so it looks for the next record. */
export function SkipDialog({ group, at, onDone, close }: SkipProps): JSX.Element {
  const { topic, partition, committedOffset: firstOffset = 0n } = at;
  const [committedOnly, setCommittedOnly] = useState(true);
  const next = useLoad(
    `${firstOffset} ${committedOnly}`,
    async ({ signal }) => ({ row: await readFirst({ topic, committedOnly }, { partition, firstOffset }, signal) }),
    0,
  );
  const row = next.value?.row;
  const skip = async (): Promise<string> => {
    const offset = row?.record.offset ?? -2n;
    const offsets = [{ topic, partition, offset: offset + 1n }];
    checkItem(await groups.resetOffsets({ groupId: group.groupId, to: { case: "offsets", value: { offsets } } }));
    onDone();
    return `Skipped offset ${count(offset)} in partition ${partition} of ${topic}.`;
  };
  const shown = (part: Part): string => {
    const [data, json] = [row?.record[part], row?.decoded?.[part]?.json];
    if (json) return previewJson(json, 600);
    return data ? preview(data, 600) : "null";
  };
  return (
    <Dialog
      title={`Skip a record in partition ${partition} of ${topic}`}
      submit="Skip"
      isDangerous
      isBlocked={!row || group.members.length > 0}
      onChange={(values) => setCommittedOnly(!!values.committed)}
      onSubmit={skip}
      close={close}
    >
      {group.members.length > 0 && <HasMembers kind={GroupKind.CONSUMER} members={group.members.length} />}
      <Loaded from={next}>
        {() =>
          row ? (
            <>
              <p>
                The group will go on after offset {count(row.record.offset)}, of{" "}
                {localTime(row.record.timestampMs ?? -1n)}.
                {at.committedOffset === undefined && " It has no committed offset here, so this is the oldest record."}
              </p>
              <OutcomeBanner row={row} />
              <pre>{`Key    ${shown("key")}\nValue  ${shown("value")}`}</pre>
            </>
          ) : (
            <Empty title="There is no record to skip." />
          )
        }
      </Loaded>
      <Tick name="committed" label="The group reads only committed records" isOn />
    </Dialog>
  );
}
