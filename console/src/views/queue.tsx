/** One queue, with its tabs. */
import type { JSX } from "preact";
import { useContext, useState } from "preact/hooks";
import { AccessOperation } from "../../gen/access_pb.js";
import { GroupKind } from "../../gen/group_pb.js";
import type { DescribeQueueResponse, QueuePartition, QueueWorker } from "../../gen/queue_pb.js";
import { checkItem, groups, queues } from "../api.js";
import { compact, count, plural, sum } from "../format.js";
import { useLoad } from "../load.js";
import { KEPT_SAMPLES, keyOf, topicsOf } from "../progress.js";
import { explainQueue, loadQueue, PAUSED, type QueueState, type Totals, totalsOf, totalsOfQueue } from "../queue.js";
import { Caller, onGroup } from "../rights.js";
import { href, type Params } from "../route.js";
import { Chart } from "../ui/chart.js";
import { FilteredEmpty } from "../ui/filtered.js";
import { Action, type Closable, Dialog } from "../ui/form.js";
import { Banner, Card, Empty, Loaded, Name, None, Page, Stats, Tabs, Unknown } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";
import { DeadRecordList } from "./dead.js";
import { Oldest, WaitingRecords } from "./queues.js";
import { HasMembers, ResetDialog, type Resettable } from "./reset.js";
import { QueueSettings } from "./settings.js";

const INTERVAL_MS = 2000;
const TABS = { partitions: "Partitions", dead: "Dead records", workers: "Workers", settings: "Settings" };

/** A queue, and its totals since the view was opened. */
interface Watched extends QueueState {
  /** Oldest first. */
  samples: (Totals & { at: number })[];
}

function resettable({ groupId, partitions, workers }: DescribeQueueResponse): Resettable {
  return { groupId, kind: GroupKind.QUEUE, topics: topicsOf(partitions), members: workers.length };
}

function DeleteDialog({ queue, close }: Closable & { queue: DescribeQueueResponse }): JSX.Element {
  const remove = async (): Promise<string> => {
    checkItem(await groups.deleteGroups({ groupIds: [queue.groupId] }));
    location.assign(href(["queues"]));
    return `Deleted the queue ${queue.groupId}.`;
  };
  const isBlocked = queue.workers.length > 0;
  return (
    <Dialog
      title={`Delete ${queue.groupId}`}
      submit="Delete"
      isDangerous
      isBlocked={isBlocked}
      onSubmit={remove}
      close={close}
    >
      {isBlocked && <HasMembers kind={GroupKind.QUEUE} members={queue.workers.length} />}
      <p>The queue forgets its settings, and which records are done. No record is deleted.</p>
      <p>If it has dead records without a dead letter, send them back or discard them first.</p>
    </Dialog>
  );
}

interface PauseProps extends Closable {
  groupId: string;
  /** Whether the dialog resumes the queue. */
  isPaused: boolean;
  onDone: () => void;
}

function PauseDialog({ groupId, isPaused, onDone, close }: PauseProps): JSX.Element {
  // The dialog keeps its meaning if somebody else pauses or resumes the queue meanwhile.
  const [resumes] = useState(isPaused);
  const verb = resumes ? "Resume" : "Pause";
  const change = async (): Promise<string> => {
    await queues.configureQueue(resumes ? { groupId, unset: [PAUSED] } : { groupId, set: { [PAUSED]: "true" } });
    onDone();
    return `${verb}d the queue ${groupId}.`;
  };
  return (
    <Dialog title={`${verb} ${groupId}`} submit={verb} onSubmit={change} close={close}>
      <p>
        {resumes ? "The workers get records again." : "The workers finish their running jobs, and get no new ones."}
      </p>
    </Dialog>
  );
}

/** The numbers of records that have ended in each way, and of retries. */
function Counters({ partitions }: { partitions: QueuePartition[] }): JSX.Element {
  const total = (field: `${"accepted" | "retried" | "dead" | "expired" | "skipped"}Total`): JSX.Element | string => {
    if (partitions.some((one) => one[field] === undefined)) return <Unknown />;
    return count(sum(partitions, (one) => one[field] ?? 0n));
  };
  return (
    <Stats
      items={[
        ["Accepted so far", total("acceptedTotal")],
        ["Retried so far", total("retriedTotal")],
        ["Died so far", total("deadTotal")],
        ["Expired so far", total("expiredTotal"), partitions.some((one) => one.expiredTotal) ? "warning" : undefined],
        ["Skipped so far", total("skippedTotal")],
      ]}
    />
  );
}

function Partitions({ partitions }: { partitions: QueuePartition[] }): JSX.Element {
  const start = ({ topic, partition, startOffset: at }: QueuePartition): JSX.Element =>
    at === undefined ? (
      <None />
    ) : (
      <a
        title="Show the records from here on"
        href={href(["topics", topic], { from: "offset", at: `${at}`, partition: `${partition}` })}
      >
        {count(at)}
      </a>
    );
  const problem = (row: QueuePartition): JSX.Element =>
    row.problem ? (
      <span class="bad">
        <Name text={row.problem} />
      </span>
    ) : (
      <None />
    );
  const columns: Column<QueuePartition>[] = [
    ["Topic", ({ topic }) => <a href={href(["topics", topic])}>{topic}</a>, "name"],
    ["Partition", (row) => row.partition, "number"],
    ["Waiting", (row) => <WaitingRecords totals={totalsOf([row])} />, "number"],
    ["Locked", (row) => count(row.locked), "number"],
    ["Retrying", (row) => count(row.retrying), "number"],
    ["Dead", (row) => count(row.dead), "number"],
    ["Oldest", (row) => <Oldest totals={totalsOf([row])} />, "number"],
    ["Start offset", start, "number"],
  ];
  if (partitions.some((one) => one.problem)) columns.push(["Problem", problem, "prose"]);
  return (
    <Table
      label="List of partitions"
      rows={partitions.toSorted((one, other) => Number(!!other.problem) - Number(!!one.problem))}
      columns={columns}
      keyOf={keyOf}
      empty={<FilteredEmpty by="TOPIC" title="The queue has no partitions." />}
    />
  );
}

function Workers({ workers }: { workers: QueueWorker[] }): JSX.Element {
  const code = (text: string): JSX.Element => (
    <code>
      <Name text={text} />
    </code>
  );
  const columns: Column<QueueWorker>[] = [
    ["Client", (worker) => <Name text={worker.clientId || "–"} />, "name"],
    ["Host", (worker) => code(worker.host)],
    ["Reads", ({ topics }) => (topics.length > 2 ? plural(topics.length, "topic") : topics.join(", ")), "name"],
    ["Locked", (worker) => count(worker.locked), "number"],
    ["Worker id", (worker) => code(worker.workerId), "name"],
  ];
  const empty = (
    <Empty title="No worker is connected.">Workers that poll with Receive or over HTTP are not listed.</Empty>
  );
  return (
    <div class="card">
      <Table label="List of workers" rows={workers} columns={columns} keyOf={(one) => one.workerId} empty={empty} />
    </div>
  );
}

interface TabProps extends Pick<Watched, "queue" | "samples"> {
  params: Params;
  isLimited: boolean;
  onChanged: () => void;
}

function Tab({ queue, samples, params, isLimited, onChanged }: TabProps): JSX.Element {
  switch (params.tab) {
    case "dead":
      return <DeadRecordList queue={queue} after={params.after ?? ""} onChanged={onChanged} />;
    case "workers":
      return <Workers workers={queue.workers} />;
    case "settings":
      return <QueueSettings queue={queue} filter={params.q ?? ""} onChanged={onChanged} />;
    default:
      return (
        <>
          <Counters partitions={queue.partitions} />
          <Card title="Records since this view was opened">
            <Chart
              samples={samples}
              format={compact}
              lines={[
                ["Waiting", (sample) => (sample.isPartial ? undefined : sample.waiting)],
                ["Locked", (sample) => sample.locked],
              ]}
            />
          </Card>
          <Card title="Partitions" actions={isLimited && <small>Only topics that you may see</small>}>
            <Partitions partitions={queue.partitions} />
          </Card>
        </>
      );
  }
}

function Summary({ queue }: { queue: DescribeQueueResponse }): JSX.Element {
  const totals = totalsOfQueue(queue);
  return (
    <Stats
      items={[
        ["Waiting", <WaitingRecords key="waiting" totals={totals} />],
        ["Locked", count(totals.locked)],
        ["Retrying", count(totals.retrying)],
        ["Dead", count(totals.dead), totals.dead > 0 ? "warning" : undefined],
        ["Oldest", <Oldest key="oldest" totals={totals} />],
        ["Workers", count(queue.workers.length)],
      ]}
    />
  );
}

/** The view of one queue. */
export function Queue({ id, params }: { id: string; params: Params }): JSX.Element {
  const watched = useLoad<Watched>(
    id,
    async (call, last) => {
      const state = await loadQueue(id, call);
      const sample = { ...totalsOfQueue(state.queue), at: Date.now() };
      return { ...state, samples: [...(last?.samples.slice(1 - KEPT_SAMPLES) ?? []), sample] };
    },
    INTERVAL_MS,
  );
  const caller = useContext(Caller);
  const isLimited = !!caller?.principal && !caller.isSuperUser;
  const described = watched.value?.queue;
  const tabs = Object.entries(TABS).map(([tab, title]) => ({
    title,
    href: href(["queues", id], { tab }),
    isCurrent: tab === (params.tab ?? "partitions"),
  }));
  const actions = described && (
    <>
      <Action
        label={described.isPaused ? "Resume" : "Pause"}
        subject="queue"
        needs={onGroup(AccessOperation.ALTER_CONFIGS, id)}
        dialog={(close) => (
          <PauseDialog groupId={id} isPaused={described.isPaused} onDone={watched.reload} close={close} />
        )}
      />
      <Action
        label="Reset"
        subject="queue"
        needs={onGroup(AccessOperation.READ, id)}
        dialog={(close) => <ResetDialog group={resettable(described)} onDone={watched.reload} close={close} />}
      />
      <Action
        label="Delete"
        subject="queue"
        kind="danger"
        needs={onGroup(AccessOperation.DELETE, id)}
        dialog={(close) => <DeleteDialog queue={described} close={close} />}
      />
    </>
  );
  return (
    <Page title={id} parent={{ title: "Queues", href: href(["queues"]) }} actions={actions}>
      <Loaded from={watched}>
        {({ queue, onlyInLetters, samples }) => (
          <>
            {!watched.failure && <Banner {...explainQueue({ queue, onlyInLetters }, isLimited)} />}
            <Summary queue={queue} />
            <Tabs label="Parts of the queue" tabs={tabs} />
            <Tab queue={queue} samples={samples} params={params} isLimited={isLimited} onChanged={watched.reload} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
