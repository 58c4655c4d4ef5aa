/** Partitions with their leaders, replicas and offsets. */
import type { ComponentChildren, JSX } from "preact";
import { AccessOperation } from "../../gen/access_pb.js";
import type { Partition, Topic } from "../../gen/admin_pb.js";
import type { ListOffsetsResult } from "../../gen/consumer_pb.js";
import { GroupKind } from "../../gen/group_pb.js";
import { admin, consumer, groups, queues } from "../api.js";
import { bytes, count, plural } from "../format.js";
import { useLoad } from "../load.js";
import { ORDER_BY_KEY } from "../queue.js";
import { onTopic } from "../rights.js";
import { href } from "../route.js";
import { Action, type Closable, Dialog, Field, type Values } from "../ui/form.js";
import { Badge, Banner, Card, None, Sum, Unknown } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";

interface Row {
  topic: string;
  state: Partition;
  offsets?: ListOffsetsResult;
}

function PartitionState({ state }: { state: Partition }): JSX.Element {
  if (state.leaderId < 0) return <Badge tone="bad">Offline</Badge>;
  if (state.addingReplicas.length + state.removingReplicas.length > 0) return <Badge tone="neutral">Moving</Badge>;
  return state.isr.length < state.replicas.length ? (
    <Badge tone="warning">Under-replicated</Badge>
  ) : (
    <Badge tone="good">In sync</Badge>
  );
}

const TOPIC: Column<Row> = [
  "Topic",
  ({ topic }) => <a href={href(["topics", topic], { tab: "partitions" })}>{topic}</a>,
  "name",
];

const REPLICAS: Column<Row>[] = [
  ["Partition", ({ state }) => state.partition],
  ["State", ({ state }) => <PartitionState state={state} />],
  ["Leader", ({ state }) => (state.leaderId < 0 ? <None /> : state.leaderId)],
  ["Replicas", ({ state }) => state.replicas.join(", ")],
  ["Not in sync", ({ state }) => state.replicas.filter((id) => !state.isr.includes(id)).join(", ") || <None />],
];

const known = (value: bigint | undefined): JSX.Element | string => (value === undefined ? <Unknown /> : count(value));

/** An older broker reports only the size on its disk. */
function size({ offsets }: Row): JSX.Element {
  const value = offsets?.totalBytes ?? offsets?.logBytes;
  return <Sum value={Number(value ?? 0n)} isPartial={offsets?.totalBytes === undefined} format={bytes} />;
}

const OFFSETS: Column<Row>[] = [
  ["First offset", ({ offsets }) => known(offsets?.logStartOffset), "number"],
  ["Next offset", ({ offsets }) => known(offsets?.offset), "number"],
  ["Size", size, "number"],
];

/** Partitions of several topics, or of one with their offsets. */
export function PartitionTable({
  rows,
  showsTopics,
  empty,
}: {
  rows: Row[];
  showsTopics?: boolean;
  empty?: ComponentChildren;
}): JSX.Element {
  const columns = showsTopics ? [TOPIC, ...REPLICAS] : [...REPLICAS, ...OFFSETS];
  const keyOf = (row: Row): string => `${row.topic} ${row.state.partition}`;
  return (
    <Table
      label="List of partitions"
      rows={rows}
      columns={columns}
      keyOf={keyOf}
      empty={empty}
      firstRows={showsTopics ? 8 : undefined}
    />
  );
}

/** The queues that read a topic with order by key, as far as the user may see them. */
async function orderedQueues(topic: string, call: { signal: AbortSignal }): Promise<string[]> {
  const listed = await groups.listGroups({ topic, kinds: [GroupKind.QUEUE] }, call);
  const ordered: string[] = [];
  for (const { groupId } of listed.groups) {
    const { settings } = await queues.describeQueue({ groupId, settingsOnly: true }, call);
    if (settings.some(({ name, value }) => name === ORDER_BY_KEY && value === "true")) ordered.push(groupId);
  }
  return ordered;
}

function KeyOrderWarning({ topic }: { topic: string }): JSX.Element | null {
  const { value = [], failure } = useLoad(topic, (call) => orderedQueues(topic, call), 0);
  if (failure) return <Banner tone="neutral" state="Queues with order by key are not known." next={failure.message} />;
  if (value.length === 0) return null;
  return (
    <Banner
      tone="warning"
      state={`New partitions break the order by key of these queues: ${value.join(", ")}.`}
      next="To keep the order, stop the producers until the queues are empty."
    />
  );
}

function GrowDialog({ topic, close }: Closable & { topic: Topic }): JSX.Element {
  const now = topic.partitions.length;
  const grow = async ({ total }: Values): Promise<string> => {
    await admin.createPartitions({ topic: topic.name, totalPartitions: Number(total) });
    return `${topic.name} now has ${plural(Number(total), "partition")}.`;
  };
  return (
    <Dialog title="Add partitions" submit="Add" onSubmit={grow} close={close}>
      <p>
        Partitions cannot be removed again. New records of a key may go to another partition than its old ones, and a
        repeat of an earlier message id may be stored again.
      </p>
      <KeyOrderWarning topic={topic.name} />
      <Field label="New total" hint={`The topic has ${plural(now, "partition")}.`}>
        <input name="total" type="number" min={now + 1} max={10_000} defaultValue={now + 1} required />
      </Field>
    </Dialog>
  );
}

/** The tab with the partitions of a topic. */
export function Partitions({ topic }: { topic: Topic }): JSX.Element {
  const led = topic.partitions
    .filter(({ leaderId }) => leaderId >= 0)
    .map(({ partition }) => ({ topic: topic.name, partition }));
  const ends = useLoad(JSON.stringify(led), async (call) =>
    led.length > 0 ? (await consumer.listOffsets({ partitions: led }, call)).results : [],
  );
  const offsets = new Map(
    (ends.failure ? [] : ends.value)?.filter((one) => !one.error).map((one) => [one.partition, one]),
  );
  const rows = topic.partitions.map((state) => ({ topic: topic.name, state, offsets: offsets.get(state.partition) }));
  const grow = (
    <Action
      label="Add partitions"
      needs={onTopic(AccessOperation.ALTER, topic.name)}
      dialog={(close) => <GrowDialog topic={topic} close={close} />}
    />
  );
  return (
    <Card title="Partitions" actions={!topic.internal && grow}>
      <PartitionTable rows={rows} />
    </Card>
  );
}
