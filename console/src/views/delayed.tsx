/** Delayed records: their counts, their list, their rescheduling and their cancellation. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { AccessOperation } from "../../gen/access_pb.js";
import type { DelayedRecord, TopicDelays } from "../../gen/delay_pb.js";
import { delays, toFailure } from "../api.js";
import { LATE_DELIVERY_MS } from "../attention.js";
import { sizeOf } from "../browse.js";
import { decodeRows } from "../decode.js";
import { delayMs } from "../delay.js";
import { bytes, count, duration, exactTime, localTime, plural } from "../format.js";
import { type Loading, useLoad } from "../load.js";
import type { Decodable } from "../reader.js";
import { onTopic } from "../rights.js";
import { href, hrefWith, type Params } from "../route.js";
import { Action, type Closable, Dialog, Field, useActions, type Values } from "../ui/form.js";
import { Badge, Banner, Card, Empty, Loaded, Name, None, Stats } from "../ui/parts.js";
import { type Column, Pages, Search, Table } from "../ui/table.js";
import { KeyPreview, ValuePreview } from "./preview.js";
import { Panel, RecordParts } from "./record.js";

const PAGE_SIZE = 50;

/** Loads the counts of one topic, or of all if the name is empty. Topics without delayed records are left out. */
export function useDelays(topic: string): Loading<TopicDelays[]> {
  return useLoad(topic, async (call) => (await delays.describeDelays({ topic }, call)).topics);
}

function due(ms?: bigint): JSX.Element {
  return ms === undefined ? <None /> : <time title={exactTime(ms)}>{localTime(ms)}</time>;
}

/** The figures of a topic's delayed records. Nothing if it has none. */
export function DelayStats({ of }: { of?: TopicDelays }): JSX.Element | null {
  if (!of) return null;
  return (
    <Stats
      items={[
        ["Delayed records", count(of.records)],
        ["Their size", bytes(of.bytes)],
        ["Next due", <small key="due">{due(of.nextDueMs)}</small>],
        ["Lateness", duration(of.latenessMs), of.latenessMs > LATE_DELIVERY_MS ? "warning" : undefined],
        ["Undeliverable", count(of.undeliverableRecords), of.undeliverableRecords > 0n ? "warning" : undefined],
      ]}
    />
  );
}

/** The topics with delayed records whose names contain `q`, also the deleted ones. Nothing if there is none. */
export function DelayedTopics({ q }: { q: string }): JSX.Element | null {
  const { value = [], failure } = useDelays("");
  if (failure) return <Banner tone="neutral" state="Delayed records are not known." next={failure.message} />;
  const rows = value.filter(({ topic }) => topic.toLowerCase().includes(q.toLowerCase()));
  if (rows.length === 0) return null;
  const name = ({ topic }: TopicDelays): JSX.Element => (
    <a class="row-link" href={href(["topics", topic], { tab: "delayed" })}>
      <Name text={topic} />
    </a>
  );
  const undeliverable = ({ undeliverableRecords: records }: TopicDelays): JSX.Element =>
    records > 0n ? <Badge tone="warning">{count(records)}</Badge> : <None />;
  const columns: Column<TopicDelays>[] = [
    ["Topic", name, "name"],
    ["Records", (row) => count(row.records), "number"],
    ["Size", (row) => bytes(row.bytes), "number wide-only"],
    ["Next due", (row) => due(row.nextDueMs), "number wide-only"],
    ["Lateness", (row) => duration(row.latenessMs), "number wide-only"],
    ["Undeliverable", undeliverable, "number"],
  ];
  return (
    <Card title="Delayed records">
      <Table label="Topics with delayed records" rows={rows} columns={columns} keyOf={(row) => row.topic} />
    </Card>
  );
}

interface CancelProps extends Closable {
  topic: string;
  /** Absent: the undeliverable records. */
  id?: string;
  onDone: () => void;
}

function CancelDialog({ topic, id, onDone, close }: CancelProps): JSX.Element {
  const isById = id !== undefined;
  const cancel = async (): Promise<string> => {
    const result = await delays.cancelDelayedRecords(isById ? { topic, ids: [id] } : { topic, undeliverable: true });
    if (result.error) throw new Error(result.error.message);
    onDone();
    return `Cancelled ${plural(result.cancelled, "record")}.`;
  };
  const what = isById ? `delayed records of ${topic} with the id “${id}”` : `undeliverable records of ${topic}`;
  return (
    <Dialog title="Cancel delayed records" submit="Remove for ever" isDangerous onSubmit={cancel} close={close}>
      <p>
        All <Name text={what} /> are removed. They are never delivered. This cannot be undone.
      </p>
    </Dialog>
  );
}

function RescheduleDialog({ topic, id, onDone, close }: Required<CancelProps>): JSX.Element {
  const reschedule = async ({ delay = "" }: Values): Promise<string> => {
    const afterMs = { case: "afterMs" as const, value: delayMs(delay) };
    const result = await delays.rescheduleDelayedRecords({ topic, ids: [id], due: afterMs });
    if (result.error) throw new Error(result.error.message);
    onDone();
    return `Rescheduled ${plural(result.rescheduled, "record")}.`;
  };
  return (
    <Dialog title="Reschedule delayed records" submit="Reschedule" onSubmit={reschedule} close={close}>
      <p>
        All <Name text={`delayed records of ${topic} with the id “${id}”`} /> get a new due time.
      </p>
      <Field label="Delay" hint="From now on, such as 10m or 1h30m. With 0, they are delivered at once.">
        <input name="delay" autocomplete="off" autocapitalize="none" required />
      </Field>
    </Dialog>
  );
}

/** A delayed record, with a key that no other row has. */
type Row = DelayedRecord & Decodable & { key: string };

/** Adds the keys. Each contains the id, so an open dialog keeps its id when the list changes. */
function withKeys(records: DelayedRecord[]): Row[] {
  return records.flatMap(({ record, ...row }, at) => {
    const key = `${records.slice(at).filter(({ id }) => id === row.id).length} ${row.id}`;
    return record ? [{ ...row, record, key }] : [];
  });
}

interface DelayedPage {
  rows: Row[];
  /** The token of the next page. Empty on the last one. */
  next: string;
  /** Why some rows are not decoded. */
  undecoded?: string;
}

/** Loads and decodes one page of a topic's delayed records, or of those with an id. */
function usePage(topic: string, id: string, pageToken: string): Loading<DelayedPage> {
  const request = { topic, id, pageToken, limit: PAGE_SIZE };
  return useLoad<DelayedPage>(JSON.stringify(request), async (call, last) => {
    const { records, nextPageToken: next } = await delays.listDelayedRecords(request, call);
    const rows = withKeys(records);
    try {
      await decodeRows(rows, last?.rows ?? [], call.signal);
      return { rows, next };
    } catch (error) {
      return { rows, next, undecoded: toFailure(error).message };
    }
  });
}

/** The panel with a delayed record. It keeps the record when that leaves the list. */
function DelayedPanel({ topic, listed }: { topic: string; listed?: Row }): JSX.Element {
  const [row] = useState(listed);
  return (
    <Panel title="Delayed record">
      {row ? (
        <>
          <p class="muted sentence">
            <Name text={row.id} /> · partition {row.partition} · {bytes(sizeOf(row))}
          </p>
          <RecordParts row={row} file={`${topic}-delayed`} />
        </>
      ) : (
        <Empty title="This page does not list the record.">It may be delivered or cancelled.</Empty>
      )}
    </Panel>
  );
}

function idLink({ id, key }: Row): JSX.Element {
  return (
    <a class="row-link" href={hrefWith({ record: key })}>
      <Name text={id} />
    </a>
  );
}

interface ListProps {
  topic: string;
  counts: Loading<TopicDelays[]>;
  params: Params;
}

/** The delayed records of a topic, the next one first. The topic may be deleted. */
export function DelayedList({ topic, counts, params: { q = "", after = "", record } }: ListProps): JSX.Element {
  const page = usePage(topic, q, after);
  const action = useActions(onTopic(AccessOperation.WRITE, topic));
  const reload = (): void => {
    page.reload();
    counts.reload();
  };
  const dialog = (id?: string) => (close: () => void) => (
    <CancelDialog topic={topic} id={id} onDone={reload} close={close} />
  );
  const reschedule = (id: string) => (close: () => void) => (
    <RescheduleDialog topic={topic} id={id} onDone={reload} close={close} />
  );
  const actions = ({ id, undeliverable }: Row): JSX.Element => (
    <>
      {!undeliverable && action({ label: "Reschedule", subject: id, dialog: reschedule(id) })}{" "}
      {action({ label: "Cancel", subject: id, dialog: dialog(id) })}
    </>
  );
  const columns: Column<Row>[] = [
    ["Due", (row) => (row.undeliverable ? <Badge tone="warning">Undeliverable</Badge> : due(row.dueMs)), "due"],
    ["Id", idLink, "name"],
    ["Partition", (row) => row.partition, "number wide-only"],
    ["Key", (row) => <KeyPreview row={row} />, "key-preview clipped wide-only"],
    ["Value", (row) => <ValuePreview row={row} />, "value-preview clipped wide-only"],
    ["Actions", actions, "actions-cell"],
  ];
  const hasUndeliverable = !!counts.value?.[0]?.undeliverableRecords;
  const empty = (
    <Empty title={q ? "No delayed record has exactly this id." : `No ${after ? "further " : ""}delayed record waits.`}>
      Records of open transactions are not listed.
    </Empty>
  );
  return (
    <>
      {counts.failure && !page.failure && (
        <Banner tone="warning" state="The counts of delayed records are not current." next={counts.failure.message} />
      )}
      {hasUndeliverable && (
        <Banner
          tone="warning"
          state="The topic of the undeliverable records is deleted or set aside."
          next="A new topic with its name does not get them. They stay until they are cancelled, or the topic is restored."
        />
      )}
      {page.value?.undecoded && (
        <Banner tone="warning" state="Some records are shown as bytes." next={page.value.undecoded} />
      )}
      <div class={record ? "with-record" : undefined}>
        <div class="card">
          <div class="toolbar">
            <Search label="Find by id" value={q} />
            {hasUndeliverable && (
              <Action label="Cancel undeliverable" needs={onTopic(AccessOperation.DELETE, topic)} dialog={dialog()} />
            )}
          </div>
          <Loaded from={page}>
            {({ rows }) => (
              <Table
                label="List of delayed records"
                rows={rows}
                classOf={(row) => (row.key === record ? "selected" : undefined)}
                columns={columns}
                keyOf={(row) => row.key}
                empty={empty}
              />
            )}
          </Loaded>
          <Pages after={after} next={page.value?.next ?? ""} />
        </div>
        {record && page.value && (
          <DelayedPanel key={record} topic={topic} listed={page.value.rows.find((row) => row.key === record)} />
        )}
      </div>
    </>
  );
}
