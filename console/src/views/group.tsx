/** One group: why it lags, its offsets and its members. */
import type { JSX } from "preact";
import { AccessOperation } from "../../gen/access_pb.js";
import type { GroupDescription, GroupMember, GroupPartition } from "../../gen/group_pb.js";
import { groups } from "../api.js";
import { compact, count, plural, sum } from "../format.js";
import { explainLag, findHeld, type LagSample, lastCommit, totalLag } from "../lag.js";
import { useLoad } from "../load.js";
import { onGroup } from "../rights.js";
import { href } from "../route.js";
import { Chart } from "../ui/chart.js";
import { Action, type Closable, Dialog } from "../ui/form.js";
import { Ago, Banner, Bar, Card, Empty, Loaded, Name, None, Page, Stats } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";
import { GroupBadge, protocolName } from "./groups.js";
import { ResetDialog } from "./reset.js";

const INTERVAL_MS = 2000;
/** The chart shows this many samples: ten minutes. */
const KEPT = 300;

interface Watched {
  group: GroupDescription;
  samples: LagSample[];
  held?: GroupPartition;
}

function DeleteDialog({ id, close }: Closable & { id: string }): JSX.Element {
  const remove = async (): Promise<string> => {
    await groups.deleteGroups({ groupIds: [id] });
    location.assign(href(["groups"]));
    return `Deleted the group ${id}.`;
  };
  return (
    <Dialog title={`Delete ${id}`} submit="Delete" isDangerous onSubmit={remove} close={close}>
      <p>The group forgets where it was in all topics. No record is deleted.</p>
    </Dialog>
  );
}

function Offsets({ group }: { group: GroupDescription }): JSX.Element {
  const rows = group.partitions.toSorted((one, other) => Number((other.lag ?? 0n) - (one.lag ?? 0n)));
  const number = (value?: bigint): JSX.Element | string => (value === undefined ? <None /> : count(value));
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
      ({ lag }) => (
        <div class="with-bar">
          <span>{number(lag)}</span>
          <Bar share={Number(lag) / Number(rows[0]?.lag)} label="Share of the largest lag" />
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
  ];
  return (
    <Table
      label="List of offsets"
      rows={rows}
      columns={columns}
      keyOf={(row) => `${row.topic} ${row.partition}`}
      empty={<Empty title="The group has no offsets." />}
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
  const lag = (member: GroupMember): string =>
    count(sum(group.partitions, (one) => (one.memberId === member.memberId ? one.lag : 0)));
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
      empty={<Empty title="No consumer is running." />}
    />
  );
}

/** The view of one group. */
export function Group({ id }: { id: string }): JSX.Element {
  const watched = useLoad<Watched>(
    id,
    async (call, last) => {
      const group = (await groups.describeGroups({ groupIds: [id] }, call)).groups[0]?.group;
      if (!group) throw new Error("The broker has not described the group.");
      return {
        group,
        held: await findHeld(group, call.signal),
        samples: [...(last?.samples.slice(1 - KEPT) ?? []), { at: Date.now(), lag: totalLag(group) ?? 0 }],
      };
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
        dialog={(close) => <ResetDialog group={described} onDone={watched.reload} close={close} />}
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
        {({ group, samples, held }) => (
          <>
            <Banner {...explainLag(group, samples, held)} />
            <Stats
              items={[
                ["State", <GroupBadge key="state" state={group.state} />],
                ["Lag", totalLag(group) === undefined ? "–" : count(totalLag(group) ?? 0)],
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
            <Card title="Lag since this view was opened">
              <Chart samples={samples} format={compact} lines={[["Records behind", (sample) => sample.lag]]} />
            </Card>
            <Card title="Offsets">
              <Offsets group={group} />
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
