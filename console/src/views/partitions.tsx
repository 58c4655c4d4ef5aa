/** Partitions with their leaders, replicas and offsets. */
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import { AccessOperation } from "../../gen/access_pb.js";
import type { Partition, Topic } from "../../gen/admin_pb.js";
import { IsolationLevel } from "../../gen/common_pb.js";
import type { ListOffsetsResult } from "../../gen/consumer_pb.js";
import { admin, consumer, errorCodeOf, failedItems } from "../api.js";
import { bytes, count, plural } from "../format.js";
import { useLoad } from "../load.js";
import { onTopic } from "../rights.js";
import { href } from "../route.js";
import { Action, type Closable, Dialog, Field, Tick, type Values } from "../ui/form.js";
import { Badge, Card, FailedItems, None, Unknown, Warnings } from "../ui/parts.js";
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

const size = ({ offsets }: Row): JSX.Element | string =>
  offsets?.totalBytes === undefined ? <Unknown /> : bytes(Number(offsets.totalBytes));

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

/** Adds partitions. If the broker says that this breaks something, the dialog shows what, and asks for consent. */
function GrowDialog({ topic, close }: Closable & { topic: Topic }): JSX.Element {
  const now = topic.partitions.length;
  const [breaks, setBreaks] = useState<string[]>();
  const grow = async ({ total, force }: Values): Promise<string> => {
    const request = { topic: topic.name, totalPartitions: Number(total), force: !!force };
    await admin.createPartitions(request).catch(async (error: unknown) => {
      if (errorCodeOf(error) !== "FORCE_REQUIRED") throw error;
      setBreaks((await admin.createPartitions({ ...request, force: true, validateOnly: true })).warnings);
      throw new Error("No partition was added. To keep these guarantees, copy the records to a new topic instead.");
    });
    return `${topic.name} now has ${plural(Number(total), "partition")}.`;
  };
  return (
    <Dialog title="Add partitions" submit="Add" isDangerous={!!breaks} onSubmit={grow} close={close}>
      <p>Partitions cannot be removed again.</p>
      <Field label="New total" hint={`The topic has ${plural(now, "partition")}.`}>
        <input name="total" type="number" min={now + 1} max={10_000} defaultValue={now + 1} required />
      </Field>
      <Warnings of={breaks} />
      {breaks && <Tick name="force" label="Add the partitions anyway" />}
    </Dialog>
  );
}

/** The tab with the partitions of a topic. */
export function Partitions({ topic }: { topic: Topic }): JSX.Element {
  const led = topic.partitions
    .filter(({ leaderId }) => leaderId >= 0)
    .map(({ partition }) => ({ topic: topic.name, partition }));
  const request = { partitions: led, isolationLevel: IsolationLevel.READ_UNCOMMITTED };
  const ends = useLoad(JSON.stringify(led), async (call) =>
    led.length > 0 ? (await consumer.listOffsets(request, call)).results : [],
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
      <FailedItems items={failedItems(ends.value ?? [], ({ partition }) => `Partition ${partition}`)} />
      <PartitionTable rows={rows} />
    </Card>
  );
}
