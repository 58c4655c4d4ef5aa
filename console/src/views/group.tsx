/** One group: why it lags, its offsets and its members. */
import type { JSX } from "preact";
import { AccessOperation } from "../../gen/access_pb.js";
import { type GroupDescription, GroupKind, type GroupMember, type GroupPartition } from "../../gen/group_pb.js";
import { checkItem, groups } from "../api.js";
import { compact, count, plural, sum } from "../format.js";
import { explainLag } from "../lag.js";
import { useLoad } from "../load.js";
import { keyOf, lagOf, lastCommit, observe, type Progress, topicsOf } from "../progress.js";
import { onGroup } from "../rights.js";
import { href } from "../route.js";
import { Chart } from "../ui/chart.js";
import { FilteredEmpty } from "../ui/filtered.js";
import { Action, type Closable, Dialog, useActions } from "../ui/form.js";
import { Ago, Banner, Bar, Card, Empty, Loaded, Name, None, Page, Stats, Sum, Unknown } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";
import { GroupBadge, Lag, protocolName } from "./groups.js";
import { ResetDialog, type Resettable } from "./reset.js";
import { SkipDialog } from "./skip.js";

const INTERVAL_MS = 2000;

function resettable({ groupId, partitions, members }: GroupDescription): Resettable {
  return { groupId, kind: GroupKind.CONSUMER, topics: topicsOf(partitions), members: members.length };
}

function DeleteDialog({ id, close }: Closable & { id: string }): JSX.Element {
  const remove = async (): Promise<string> => {
    checkItem(await groups.deleteGroups({ groupIds: [id] }));
    location.assign(href(["groups"]));
    return `Deleted the group ${id}.`;
  };
  return (
    <Dialog title={`Delete ${id}`} submit="Delete" isDangerous onSubmit={remove} close={close}>
      <p>The group forgets its filter, and where it was in all topics. No record is deleted.</p>
    </Dialog>
  );
}

/** Whether the partition has records and no committed offset. */
function isUncommitted({ uncommitted }: GroupDescription, { topic, partition }: GroupPartition): boolean {
  return uncommitted.some((some) => some.topic === topic && some.partitions.includes(partition));
}

function Offsets({ group, onChanged }: { group: GroupDescription; onChanged: () => void }): JSX.Element {
  const action = useActions(onGroup(AccessOperation.READ, group.groupId));
  const skip = (row: GroupPartition): JSX.Element =>
    action({
      label: "Skip one",
      subject: `record in partition ${row.partition} of ${row.topic}`,
      dialog: (close) => <SkipDialog group={group} at={row} onDone={onChanged} close={close} />,
    });
  const rows = group.partitions.toSorted((one, other) => Number((other.lag ?? 0n) - (one.lag ?? 0n)));
  const number = (value?: bigint): JSX.Element | string => (value === undefined ? <Unknown /> : count(value));
  const committed = ({ topic, partition, committedOffset: at }: GroupPartition): JSX.Element =>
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
  const clients = new Map(
    group.members.map((member) => [member.memberId, member.instanceId || member.clientId || member.memberId]),
  );
  const columns: Column<GroupPartition>[] = [
    ["Topic", ({ topic }) => <a href={href(["topics", topic])}>{topic}</a>, "name"],
    ["Partition", (row) => row.partition, "number"],
    [
      "Lag",
      (row) =>
        row.committedOffset === undefined && !isUncommitted(group, row) ? (
          <None />
        ) : (
          <div class="with-bar">
            <span>{number(row.lag)}</span>
            {row.lag !== undefined && (
              <Bar share={Number(row.lag) / Number(rows[0]?.lag)} label="Share of the largest lag" />
            )}
          </div>
        ),
      "number",
    ],
    ["Committed", committed, "number"],
    ["End", (row) => number(row.logEndOffset), "number"],
    ["Last commit", (row) => <Ago ms={row.committedAtMs} />, "number"],
    [
      "Member",
      ({ memberId }) =>
        memberId ? (
          <span title={memberId}>
            <Name text={clients.get(memberId) ?? memberId} />
          </span>
        ) : (
          <None />
        ),
      "name",
    ],
    ["Actions", skip, "actions-cell"],
  ];
  return (
    <Table
      label="List of offsets"
      rows={rows}
      columns={columns}
      keyOf={keyOf}
      empty={<FilteredEmpty by="TOPIC" title="The group has no offsets." />}
    />
  );
}

function Members({ group }: { group: GroupDescription }): JSX.Element {
  const assigned = ({ assigned: topics }: GroupMember): string =>
    topics.length === 1 && topics[0] && topics[0].partitions.length <= 12
      ? `${topics[0].topic}: ${topics[0].partitions.join(", ")}`
      : plural(
          sum(topics, (one) => one.partitions.length),
          "partition",
        );
  const lag = (member: GroupMember): JSX.Element => {
    const own = group.partitions.filter((one) => one.memberId === member.memberId);
    const isPartial = own.some((one) => isUncommitted(group, one));
    const committed = own.filter((one) => one.committedOffset !== undefined);
    return <Sum value={lagOf(committed, isPartial)} isPartial={isPartial} format={count} />;
  };
  const columns: Column<GroupMember>[] = [
    ["Client", (member) => <Name text={member.instanceId || member.clientId || "–"} />, "name"],
    [
      "Host",
      (member) => (
        <code>
          <Name text={member.host} />
        </code>
      ),
    ],
    ["Reads", assigned, "name"],
    ["Lag", lag, "number"],
    [
      "Member id",
      (member) => (
        <code>
          <Name text={member.memberId} />
        </code>
      ),
      "name",
    ],
  ];
  return (
    <Table
      label="List of members"
      rows={group.members}
      columns={columns}
      keyOf={(member) => member.memberId}
      empty={<Empty title="The group has no members." />}
    />
  );
}

function Filter({ text }: { text: string }): JSX.Element {
  const value = (
    <small class="sentence">
      <code>{text}</code>
    </small>
  );
  return <Stats items={[["Filter", value]]} />;
}

/** The view of one group. */
export function Group({ id }: { id: string }): JSX.Element {
  const watched = useLoad<Progress>(
    id,
    async (call, last) => {
      const group = (await groups.describeGroups({ groupIds: [id] }, call)).groups[0]?.group;
      if (!group) throw new Error("The broker has not described the group.");
      return observe(group, last, call.signal);
    },
    INTERVAL_MS,
  );
  const described = watched.value?.group;
  const actions = described && (
    <>
      <Action
        label="Reset offsets"
        kind="primary"
        needs={onGroup(AccessOperation.READ, id)}
        dialog={(close) => <ResetDialog group={resettable(described)} onDone={watched.reload} close={close} />}
      />
      <Action
        label="Delete"
        subject="group"
        kind="danger"
        needs={onGroup(AccessOperation.DELETE, id)}
        dialog={(close) => <DeleteDialog id={id} close={close} />}
      />
    </>
  );
  return (
    <Page title={id} parent={{ title: "Groups", href: href(["groups"]) }} actions={actions}>
      <Loaded from={watched}>
        {({ group, partitions, samples }) => (
          <>
            {!watched.failure && <Banner {...explainLag({ group, partitions, samples })} />}
            <Stats
              items={[
                ["State", <GroupBadge key="state" state={group.state} />],
                ["Lag", watched.failure ? <Unknown key="lag" /> : <Lag key="lag" group={group} />],
                ["Members", count(group.members.length)],
                ["Last commit", <Ago key="commit" ms={lastCommit(group)} />],
                [
                  "Protocol",
                  <small key="protocol">
                    <Name text={protocolName(group.protocolType, group.members.length)} />
                  </small>,
                ],
              ]}
            />
            {group.filter && <Filter text={group.filter} />}
            <Card title="Lag since this view was opened">
              <Chart samples={samples} format={compact} lines={[["Records behind", (sample) => sample.lag]]} />
            </Card>
            <Card title="Offsets" actions={group.hasHiddenTopics && <small>Only topics that you may see</small>}>
              <Offsets group={group} onChanged={watched.reload} />
            </Card>
            <Card title="Members">
              <Members group={group} />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
