/** The list of queues. Only the queues of the page are described. */
import type { JSX } from "preact";
import { GroupKind, type ListedGroup } from "../../gen/group_pb.js";
import type { DescribeQueueResponse, QueuePartition } from "../../gen/queue_pb.js";
import { groups, queues } from "../api.js";
import { count, duration, plural } from "../format.js";
import { useLoad } from "../load.js";
import { topicsOf } from "../progress.js";
import { type Totals, totalsOf, totalsOfQueue } from "../queue.js";
import { href, type Params } from "../route.js";
import { FilteredEmpty } from "../ui/filtered.js";
import { Badge, Banner, Empty, Loaded, Name, None, Page, Sum, Unknown } from "../ui/parts.js";
import { type Column, Pages, Search, Table } from "../ui/table.js";

const PAGE_SIZE = 25;

/** The number of records that wait for a worker. */
export function WaitingRecords({ totals }: { totals: Totals }): JSX.Element {
  return <Sum value={totals.waiting} isPartial={totals.isPartial} format={count} />;
}

/** The age of the oldest record that is neither accepted nor dead. */
export function Oldest({ totals }: { totals: Totals }): JSX.Element {
  if (totals.oldestAgeMs !== undefined) return <>{duration(totals.oldestAgeMs)}</>;
  return totals.isPartial || totals.waiting > 0 ? <Unknown /> : <None />;
}

function QueueTable({ listed, topic }: { listed: ListedGroup[]; topic: string }): JSX.Element {
  const ids = listed.map((queue) => queue.groupId);
  const described = useLoad(JSON.stringify(ids), (call) =>
    Promise.allSettled(ids.map((groupId) => queues.describeQueue({ groupId }, call))),
  );
  const descriptionOf = ({ groupId }: ListedGroup): DescribeQueueResponse | undefined => {
    const result = described.value?.[ids.indexOf(groupId)];
    return result?.status === "fulfilled" ? result.value : undefined;
  };
  const partitionsOf = (row: ListedGroup): QueuePartition[] | undefined =>
    descriptionOf(row)?.partitions.filter((one) => !topic || one.topic === topic);
  const of = (show: (totals: Totals, topics: string[]) => JSX.Element | string) => (row: ListedGroup) => {
    const partitions = partitionsOf(row);
    const queue = descriptionOf(row);
    if (queue && partitions) return show(topic ? totalsOf(partitions) : totalsOfQueue(queue), topicsOf(partitions));
    return described.value ? <Unknown /> : <None>…</None>;
  };
  const name = (row: ListedGroup): JSX.Element => (
    <>
      <a class="row-link" href={href(["queues", row.groupId])}>
        <Name text={row.groupId} />
      </a>{" "}
      {partitionsOf(row)?.some((one) => one.problem) && <Badge tone="bad">Problem</Badge>}
      {descriptionOf(row)?.isPaused && <Badge tone="warning">Paused</Badge>}
    </>
  );
  const columns: Column<ListedGroup>[] = [
    ["Queue", name, "name"],
    [
      "Topics",
      of((_, names) => (names.length > 2 ? plural(names.length, "topic") : names.join(", "))),
      "name wide-only",
    ],
    ["Workers", (row) => count(row.members), "number wide-only"],
    ["Waiting", of((totals) => <WaitingRecords totals={totals} />), "number"],
    ["Locked", of((totals) => count(totals.locked)), "number wide-only"],
    ["Retrying", of((totals) => count(totals.retrying)), "number wide-only"],
    ["Dead", of((totals) => count(totals.dead)), "number"],
    ["Oldest", of((totals) => <Oldest totals={totals} />), "number"],
  ];
  return <Table label="List of queues" rows={listed} columns={columns} keyOf={(row) => row.groupId} />;
}

/** Says how to get a queue. */
function NoQueue({ topic }: { topic: string }): JSX.Element {
  return (
    <FilteredEmpty by="GROUP" title={topic ? "No queue reads this topic." : "There is no queue yet."}>
      A queue appears with its first worker: <code>thalweg queue work NAME {topic || "TOPIC"}</code>
    </FilteredEmpty>
  );
}

/** One page of all queues, or of those that read `topic`. */
export function QueueList({ topic = "", params }: { topic?: string; params: Params }): JSX.Element {
  const { q = "", after = "" } = params;
  const request = { topic, idContains: q.trim(), pageToken: after, pageSize: PAGE_SIZE, allowPartial: true };
  const page = useLoad(JSON.stringify(request), (call) =>
    groups.listGroups({ ...request, kinds: [GroupKind.QUEUE] }, call),
  );
  const listed = page.value?.groups ?? [];
  const empty = q || after ? <Empty title="No queue matches." /> : <NoQueue topic={topic} />;
  const missing = page.value?.missingShards.length;
  return (
    <div class="card">
      <div class="toolbar">
        <Search label="Search queues" value={q} takesFocus={!topic} />
      </div>
      {!!missing && (
        <Banner
          tone="warning"
          state={`The queues of ${plural(missing, "shard")} are missing.`}
          next="The overview shows what is down."
        />
      )}
      <Loaded from={page}>{() => (listed.length > 0 ? <QueueTable listed={listed} topic={topic} /> : empty)}</Loaded>
      <Pages after={after} next={page.value?.nextPageToken ?? ""} />
    </div>
  );
}

/** The view of all queues. */
export function Queues({ params }: { params: Params }): JSX.Element {
  return (
    <Page title="Queues">
      <QueueList params={params} />
    </Page>
  );
}
