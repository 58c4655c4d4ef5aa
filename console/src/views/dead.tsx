/** The dead records of a queue, which can be sent back or discarded. */
import type { JSX } from "preact";
import { useRef } from "preact/hooks";
import { AccessOperation } from "../../gen/access_pb.js";
import type { DeadRecords, DescribeQueueResponse } from "../../gen/queue_pb.js";
import { queues, toFailure } from "../api.js";
import { count, plural } from "../format.js";
import { useLoad } from "../load.js";
import { topicsOf } from "../progress.js";
import { deadLetterTopic } from "../queue.js";
import { type Lookup, readEach } from "../reader.js";
import { onGroup } from "../rights.js";
import { href } from "../route.js";
import { type Closable, Dialog, useActions } from "../ui/form.js";
import { Banner, Empty, Loaded, Name, None } from "../ui/parts.js";
import { type Column, Pages, Table } from "../ui/table.js";
import { KeyPreview, ValuePreview } from "./preview.js";
import { RedriveDialog } from "./redrive.js";

const PAGE_SIZE = 50;
/** The beginning of the names of a dead letter's headers. */
const HEADER = "thalweg-dead-letter-";

/** One dead record. */
type Dead = Omit<DeadRecords, "lastOffset">;

interface DeadPage {
  rows: Dead[];
  /** The token of the next page. Empty on the last one. */
  next: string;
  /** On the first page: the number of dead records that are no longer listed, but have a letter. */
  onlyInLetters: bigint;
}

function place({ topic, partition, offset }: Dead): string {
  return `offset ${offset} in partition ${partition} of ${topic}`;
}

/** The record's name in the URL of the page that follows it. */
function tokenOf({ topic, partition, offset }: Dead): string {
  return `${topic}:${partition}:${offset}`;
}

/** Loads the page after the record with this token. The broker lists ranges, and the page has a row for each record. */
async function loadPage(groupId: string, token: string, signal: AbortSignal): Promise<DeadPage> {
  const [, topic = "", partition = "0", last = "-1"] = /^(.+):(\d{1,9}):(\d{1,18})$/.exec(token) ?? [];
  const after = topic ? { topic, partition: Number(partition), lastOffset: BigInt(last) } : undefined;
  const { ranges, onlyInLetters } = await queues.listDeadRecords(
    { groupId, after, pageSize: PAGE_SIZE + 1 },
    { signal },
  );
  const rows: Dead[] = [];
  for (const range of ranges) {
    for (let { offset } = range; offset <= range.lastOffset && rows.length <= PAGE_SIZE; offset++) {
      rows.push({ ...range, offset });
    }
  }
  const lastShown = rows.length > PAGE_SIZE ? rows[PAGE_SIZE - 1] : undefined;
  return { rows: rows.slice(0, PAGE_SIZE), next: lastShown ? tokenOf(lastShown) : "", onlyInLetters };
}

/** Whether reading the record again would change nothing. */
function isFinal(lookup?: Lookup): boolean {
  return !!lookup && !lookup.error && (!lookup.row || !!lookup.row.decoded);
}

/** The keys and values of these dead records, by their tokens. The list does not wait for them. */
function useContents(rows: Dead[]): Map<string, Lookup | undefined> {
  const known = useRef(new Map<string, Lookup | undefined>());
  useLoad(rows.map(tokenOf).join(), async ({ signal }) => {
    const contents = new Map(rows.map(tokenOf).map((token) => [token, known.current.get(token)]));
    const missing = rows.filter((row) => !isFinal(contents.get(tokenOf(row))));
    for (const topic of topicsOf(missing)) {
      const wanted = missing.filter((row) => row.topic === topic);
      const failed = (error: unknown): Lookup[] => wanted.map(() => ({ error: toFailure(error).message }));
      const found = await readEach(topic, wanted, signal).catch(failed);
      for (const [index, row] of wanted.entries()) contents.set(tokenOf(row), found[index]);
    }
    if (!signal.aborted) known.current = contents;
  });
  return known.current;
}

function Content({ of }: { of?: Lookup }): JSX.Element {
  if (!of) return <None>…</None>;
  if (!of.row)
    return (
      <None>
        <Name text={of.error ?? "The topic no longer has the record."} />
      </None>
    );
  return (
    <>
      <ValuePreview row={of.row} />
      {!of.row.decoded && <small class="clipped warning">Not decoded: the schema registry does not answer</small>}
      {of.row.record.key && (
        <small class="clipped">
          Key: <KeyPreview row={of.row} />
        </small>
      )}
    </>
  );
}

/** The link to a search for the copies of a dead record. */
function copiesOf({ topic, partition, offset }: Dead, group: string, letters: string): string {
  const origin = Object.entries({ offset, partition, topic, group });
  const q = origin.map(([name, value]) => `header.${HEADER}${name}=${JSON.stringify(`${value}`)}`).join(" AND ");
  return href(["topics", letters], { q });
}

interface SelectionProps extends Closable {
  queue: DescribeQueueResponse;
  /** Absent: all dead records. */
  only?: Dead;
  onDone: () => void;
}

function SendBackDialog({ queue, only, onDone, close }: SelectionProps): JSX.Element {
  const send = async (): Promise<string> => {
    const selected = only && { topic: only.topic, partition: only.partition, offset: only.offset };
    const { records } = await queues.retryDeadRecords({ groupId: queue.groupId, ...selected });
    onDone();
    return `Sent ${plural(records, "record")} back.`;
  };
  const what = only ? place(only) : "all dead records";
  return (
    <Dialog title={`Send back ${what}`} submit="Send back" onSubmit={send} close={close}>
      <p>
        The queue delivers {only ? "the record" : "the dead records of all topics that you may read"} again, with a new
        count of deliveries. Other groups are not affected.
        {deadLetterTopic(queue) && " Copies in the dead-letter topic stay there."}
      </p>
    </Dialog>
  );
}

function DiscardDialog({ queue, only, onDone, close }: SelectionProps): JSX.Element {
  const discard = async (): Promise<string> => {
    const selected = only ? { topic: only.topic, partition: only.partition, offset: only.offset } : { all: true };
    const { records } = await queues.discardDeadRecords({ groupId: queue.groupId, ...selected });
    onDone();
    return `Discarded ${plural(records, "record")}.`;
  };
  const what = only ? place(only) : "all dead records";
  return (
    <Dialog title={`Discard ${what}`} submit="Discard" isDangerous onSubmit={discard} close={close}>
      <p>
        The queue gives up {only ? "the record" : "the dead records of all topics that you may read"}. This cannot be
        undone. Nothing is deleted from a topic.
      </p>
    </Dialog>
  );
}

interface ListProps {
  queue: DescribeQueueResponse;
  /** The token of the page. */
  after: string;
  onChanged: () => void;
}

/** The tab with the dead records of the topics that the user may read. */
export function DeadRecordList({ queue, after, onChanged }: ListProps): JSX.Element {
  const page = useLoad(after, ({ signal }) => loadPage(queue.groupId, after, signal));
  const contents = useContents(page.value?.rows ?? []);
  const action = useActions(onGroup(AccessOperation.READ, queue.groupId));
  const letters = deadLetterTopic(queue);
  const reload = (): void => {
    page.reload();
    onChanged();
  };
  const sendBack = (only?: Dead) => (close: () => void) => (
    <SendBackDialog queue={queue} only={only} onDone={reload} close={close} />
  );
  const discard = (only?: Dead) => (close: () => void) => (
    <DiscardDialog queue={queue} only={only} onDone={reload} close={close} />
  );
  const redrive = (close: () => void) => <RedriveDialog groupId={queue.groupId} onDone={reload} close={close} />;
  const actions = (row: Dead): JSX.Element => (
    <>
      {action({ label: "Send back", subject: place(row), dialog: sendBack(row) })}{" "}
      {action({ label: "Discard", subject: place(row), dialog: discard(row) })}
    </>
  );
  const hasRows = !!page.value?.rows.length;
  const unlisted = page.value?.onlyInLetters ?? 0n;
  const record = (row: Dead): JSX.Element => {
    const [partition, at] = [`${row.partition}`, `${row.offset}`];
    const link = href(["topics", row.topic], { from: "offset", at, partition, record: `${partition}:${at}` });
    return (
      <>
        <a href={link} aria-label={`Show ${place(row)}`} title="Show the record">
          Offset {at}
        </a>
        <small>
          {row.topic}, partition&nbsp;{partition}
        </small>
      </>
    );
  };
  const copy = (row: Dead): JSX.Element =>
    row.isCopied ? (
      <a href={copiesOf(row, queue.groupId, letters)} aria-label={`Find the copy of ${place(row)}`}>
        Find
      </a>
    ) : (
      <None>Not written yet</None>
    );
  const copies: Column<Dead>[] = letters ? [["Copy", copy, "wide-only"]] : [];
  const columns: Column<Dead>[] = [
    ["Record", record, "name"],
    ["Value", (row) => <Content of={contents.get(tokenOf(row))} />, "value-preview clipped wide-only"],
    ["Deliveries", (row) => count(row.deliveryCount), "wide-only"],
    ["Reason", (row) => <Name text={row.reason} />, "prose"],
    ...copies,
    ["Actions", actions, "actions-cell"],
  ];
  const isHidden = !after && queue.partitions.some((one) => one.dead > 0n);
  const empty = (
    <Empty title={after ? "No dead record follows." : "There is no dead record to show."}>
      {isHidden && "The list has only topics that you may read."}
    </Empty>
  );
  return (
    <div class="card">
      <div class="card-head">
        {letters ? (
          <span class="sentence">
            Dead-letter topic: <a href={href(["topics", letters])}>{letters}</a>
          </span>
        ) : (
          <None>The queue has no dead-letter topic. Its dead records last as long as their topic keeps them.</None>
        )}
        <div class="actions">
          {hasRows && action({ label: "Send all back", dialog: sendBack() })}
          {letters && action({ label: "Redrive letters", dialog: redrive })}
          {(hasRows || unlisted > 0n) && action({ label: "Discard all", dialog: discard() })}
        </div>
      </div>
      {unlisted > 0n && (
        <Banner
          tone="warning"
          state={`${plural(unlisted, "further dead record is", "further dead records are")} only in the dead-letter topic.`}
          next="“Redrive letters” retries them."
        />
      )}
      <Loaded from={page}>
        {({ rows }) => (
          <Table label="List of dead records" rows={rows} columns={columns} keyOf={tokenOf} empty={empty} />
        )}
      </Loaded>
      <Pages after={after} next={page.value?.next ?? ""} />
    </div>
  );
}
