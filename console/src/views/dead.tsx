/** The dead records of a queue, and sending them back. */
import type { JSX } from "preact";
import { AccessOperation } from "../../gen/access_pb.js";
import type { DeadRecords, DescribeQueueResponse } from "../../gen/queue_pb.js";
import { queues } from "../api.js";
import { count, plural } from "../format.js";
import { useLoad } from "../load.js";
import { deadLetterTopic } from "../queue.js";
import { onGroup } from "../rights.js";
import { href } from "../route.js";
import { type Closable, Dialog, useActions } from "../ui/form.js";
import { Empty, Loaded, Name, None } from "../ui/parts.js";
import { type Column, Pages, Table } from "../ui/table.js";

const PAGE_SIZE = 50;
/** The beginning of the names of a dead letter's headers. */
const HEADER = "thalweg-dead-letter-";

/** One dead record. */
type Dead = Omit<DeadRecords, "lastOffset">;

/** The record's name in the URL of the page that follows it. */
function tokenOf({ topic, partition, offset }: Dead): string {
  return `${topic}:${partition}:${offset}`;
}

/** Loads the page after the record with this token. The broker lists ranges, and the page has a row for each record. */
async function loadPage(groupId: string, token: string, signal: AbortSignal): Promise<{ rows: Dead[]; next: string }> {
  const [, topic = "", partition = "0", last = "-1"] = /^(.+):(\d{1,9}):(\d{1,18})$/.exec(token) ?? [];
  const after = { topic, partition: Number(partition), lastOffset: BigInt(last) };
  const { ranges } = await queues.listDeadRecords({ groupId, after, pageSize: PAGE_SIZE + 1 }, { signal });
  const rows: Dead[] = [];
  for (const range of ranges) {
    for (let { offset } = range; offset <= range.lastOffset && rows.length <= PAGE_SIZE; offset++) {
      rows.push({ ...range, offset });
    }
  }
  const lastShown = rows.length > PAGE_SIZE ? rows[PAGE_SIZE - 1] : undefined;
  return { rows: rows.slice(0, PAGE_SIZE), next: lastShown ? tokenOf(lastShown) : "" };
}

/** The link to a search for the copies of a dead record. */
function copiesOf({ topic, partition, offset }: Dead, group: string, letters: string): string {
  const origin = Object.entries({ offset, partition, topic, group });
  const q = origin.map(([name, value]) => `header.${HEADER}${name}=${JSON.stringify(`${value}`)}`).join(" AND ");
  return href(["topics", letters], { q });
}

interface SendBackProps extends Closable {
  queue: DescribeQueueResponse;
  /** Absent: all dead records. */
  only?: Dead;
  onDone: () => void;
}

function SendBackDialog({ queue, only, onDone, close }: SendBackProps): JSX.Element {
  const send = async (): Promise<string> => {
    const place = only && { topic: only.topic, partition: only.partition, offset: only.offset };
    const { records } = await queues.retryDeadRecords({ groupId: queue.groupId, ...place });
    onDone();
    return `Sent ${plural(records, "record")} back.`;
  };
  const what = only ? `offset ${only.offset} in partition ${only.partition} of ${only.topic}` : "all dead records";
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

interface ListProps {
  queue: DescribeQueueResponse;
  /** The token of the page. */
  after: string;
  onChanged: () => void;
}

/** The tab with the dead records of the topics that the user may read. */
export function DeadRecordList({ queue, after, onChanged }: ListProps): JSX.Element {
  const page = useLoad(after, ({ signal }) => loadPage(queue.groupId, after, signal));
  const action = useActions(onGroup(AccessOperation.READ, queue.groupId));
  const letters = deadLetterTopic(queue);
  const reload = (): void => {
    page.reload();
    onChanged();
  };
  const dialog = (only?: Dead) => (close: () => void) => (
    <SendBackDialog queue={queue} only={only} onDone={reload} close={close} />
  );
  const place = (row: Dead): string => `offset ${row.offset} in partition ${row.partition} of ${row.topic}`;
  const record = (row: Dead): JSX.Element => {
    const [partition, at] = [`${row.partition}`, `${row.offset}`];
    const link = href(["topics", row.topic], { from: "offset", at, partition, record: `${partition}:${at}` });
    return (
      <>
        <a href={link} aria-label={`Show ${place(row)}`} title="Show the record">
          Offset {at}
        </a>
        <small>
          {row.topic}, partition {partition}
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
    ["Deliveries", (row) => count(row.deliveryCount), "wide-only"],
    ["Reason", (row) => <Name text={row.reason} />, "prose"],
    ...copies,
    ["Actions", (row) => action({ label: "Send back", subject: place(row), dialog: dialog(row) }), "actions-cell"],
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
        {!!page.value?.rows.length && action({ label: "Send all back", dialog: dialog() })}
      </div>
      <Loaded from={page}>
        {({ rows }) => (
          <Table label="List of dead records" rows={rows} columns={columns} keyOf={tokenOf} empty={empty} />
        )}
      </Loaded>
      <Pages after={after} next={page.value?.next ?? ""} />
    </div>
  );
}
