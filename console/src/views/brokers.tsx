/** Brokers, the moves of partitions, and the other servers. */
import type { JSX } from "preact";
import { useRef } from "preact/hooks";
import { AccessOperation } from "../../gen/access_pb.js";
import type { Reassignment } from "../../gen/admin_pb.js";
import {
  type Broker,
  type DescribeBrokerResponse,
  type DescribeClusterResponse,
  ProblemKind,
} from "../../gen/cluster_pb.js";
import { admin, cluster } from "../api.js";
import { bytes, count, duration, plural, sum } from "../format.js";
import type { Finding } from "../health.js";
import { useLoad } from "../load.js";
import { describeRight, onCluster, useMay } from "../rights.js";
import { href } from "../route.js";
import { Action, type Closable, Dialog } from "../ui/form.js";
import { Badge, Banner, Bar, Card, Empty, Loaded, Name, None, Page, Unknown } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";
import { type Report, useClusterUsage } from "../usage.js";

const OPERATE = onCluster(AccessOperation.OPERATE);

function BrokerState({ broker, own }: { broker: Broker; own?: DescribeBrokerResponse }): JSX.Element {
  const stuck =
    broker.drainNowhereToGo + broker.drainNoRoom + broker.drainOffline + broker.drainWaiting + broker.drainDeleted;
  if (broker.fenced) return <Badge tone="bad">{broker.draining ? "Down, draining" : "Down"}</Badge>;
  if (broker.stopping) return <Badge tone="warning">Stopping</Badge>;
  if (!broker.draining) return <Badge tone="good">Running</Badge>;
  if (own?.problems.some((problem) => problem.kind === ProblemKind.DATA_SET_ASIDE)) {
    return <Badge tone="warning">Draining, data set aside</Badge>;
  }
  if (broker.replicaCount === 0) return <Badge tone="neutral">Drained</Badge>;
  return <Badge tone="warning">{stuck > 0 ? `Draining, ${count(stuck)} stuck` : "Draining"}</Badge>;
}

/** Why replicas cannot leave a broker, and what to do. */
function obstacles({ id, drainNowhereToGo, drainNoRoom, drainOffline, drainWaiting, drainDeleted }: Broker): Finding[] {
  const causes: [replicas: number, cause: string, next: string][] = [
    [drainNowhereToGo, "no other broker can take them", "Add a broker, or give these topics fewer replicas."],
    [
      drainNoRoom,
      "no other broker has enough free disk space",
      "Add a broker or a disk, purge deleted topics, or shorten the retention.",
    ],
    [drainOffline, "their partitions have no leader", "Start the brokers that hold them."],
    [drainWaiting, "another replica is on a broker that is down", "Start that broker."],
    [drainDeleted, "their topics are deleted, and can still be undeleted", "Undelete or purge these topics."],
  ];
  return causes
    .filter(([replicas]) => replicas > 0)
    .map(([replicas, cause, next]) => ({
      tone: "warning",
      state: `${plural(replicas, "replica")} cannot leave broker ${id}: ${cause}.`,
      next,
    }));
}

function Disks({ own }: { own?: DescribeBrokerResponse }): JSX.Element {
  if (!own) return <None />;
  return (
    <>
      {own.logDirectories.map(({ id, path, failure, availableBytes, capacityBytes }) => {
        const used = 1 - Number(availableBytes) / Number(capacityBytes);
        return (
          <div key={id} class="with-bar" title={failure || path}>
            {failure && <Badge tone="bad">Failed</Badge>}
            {!failure && capacityBytes === 0n && <Unknown />}
            {!failure && capacityBytes > 0n && (
              <>
                <Bar share={used} tone={used > 0.9 ? "bad" : "neutral"} label="Used space" />
                <span>{bytes(availableBytes)} free</span>
              </>
            )}
          </div>
        );
      })}
    </>
  );
}

function DrainDialog({ broker, close }: Closable & { broker: Broker }): JSX.Element {
  const { id: brokerId, draining: cancel } = broker;
  const drain = async (): Promise<string> => {
    const { replicasLeft, obstacles } = await admin.drainBroker({ brokerId, cancel });
    return cancel
      ? `Broker ${brokerId} can get replicas again.`
      : `${plural(replicasLeft, "replica")} to move. ${obstacles.join(" ")}`;
  };
  return (
    <Dialog
      title={cancel ? `Stop draining broker ${brokerId}` : `Drain broker ${brokerId}`}
      submit={cancel ? "Stop draining" : "Drain"}
      onSubmit={drain}
      close={close}
    >
      <p>
        {cancel
          ? "Replicas that have moved stay where they are."
          : "Each of its replicas moves to a broker that has none of that partition yet. You can then remove it."}
      </p>
    </Dialog>
  );
}

/** The brokers. `usage` adds what they say about themselves. */
export function BrokerTable({
  brokers,
  usage,
  isFull,
}: {
  brokers: Broker[];
  usage?: Report;
  isFull?: boolean;
}): JSX.Element {
  const own = (broker: Broker): DescribeBrokerResponse | undefined =>
    usage?.brokers.find((one) => one.brokerId === broker.id)?.broker;
  const known = (show: (own: DescribeBrokerResponse) => string) => (broker: Broker) => {
    const described = own(broker);
    return described ? show(described) : <None />;
  };
  const columns: Column<Broker>[] = [
    ["Broker", (broker) => <strong>{broker.id}</strong>],
    ["State", (broker) => <BrokerState broker={broker} own={own(broker)} />],
    [
      "Address",
      (broker) => (
        <code title={broker.kafkaEndpoints.map((one) => `Kafka: ${one}`).join("\n")}>
          <Name text={broker.endpoint} />
        </code>
      ),
      "wide-only",
    ],
    ["Rack", (broker) => (broker.rack ? <Name text={broker.rack} /> : <None />)],
    ["Leaders", (broker) => count(broker.leaderCount), "number"],
    ["Replicas", (broker) => count(broker.replicaCount), "number"],
    ["Stored", known((one) => bytes(sum(one.logDirectories, (directory) => directory.logBytes))), "number"],
    ["Disk", (broker) => <Disks own={own(broker)} />],
  ];
  const drain = (broker: Broker): JSX.Element => (
    <Action
      label={broker.draining ? "Stop draining" : "Drain"}
      subject={`broker ${broker.id}`}
      kind="small"
      needs={OPERATE}
      dialog={(close) => <DrainDialog broker={broker} close={close} />}
    />
  );
  const more: Column<Broker>[] = [
    ["Version", known((one) => one.version), "widest-only"],
    ["Up for", known((one) => duration(one.uptimeMs)), "number widest-only"],
    ["Actions", drain, "actions-cell"],
  ];
  return (
    <Table
      label="List of brokers"
      rows={brokers}
      columns={isFull ? [...columns, ...more] : columns}
      keyOf={(broker) => broker.id}
    />
  );
}

function Moves(): JSX.Element {
  const moves = useLoad("moves", (call) => admin.listReassignments({}, call), 2000);
  const keyOf = (move: Reassignment): string => `${move.topic}-${move.partition}`;
  // The most records that each move had left, since this view was opened.
  const most = useRef(new Map<string, number>()).current;
  const progress = (move: Reassignment): JSX.Element => {
    if (move.obstacle) return <Name text={move.obstacle} />;
    if (move.lag === undefined) return <None>The leader does not answer</None>;
    const total = Math.max(most.get(keyOf(move)) ?? 1, Number(move.lag));
    most.set(keyOf(move), total);
    return (
      <div class="with-bar">
        <Bar share={1 - Number(move.lag) / total} label="Copied" />
        <span>{plural(move.lag, "record")} left</span>
      </div>
    );
  };
  const columns: Column<Reassignment>[] = [
    ["Topic", (move) => <a href={href(["topics", move.topic], { tab: "partitions" })}>{move.topic}</a>],
    ["Partition", (move) => move.partition, "number"],
    ["From", (move) => move.removingReplicas.join(", ") || <None />],
    ["To", (move) => move.addingReplicas.join(", ") || <None />],
    ["Size", (move) => (move.logBytes === undefined ? <None /> : bytes(move.logBytes)), "number"],
    ["Progress", progress, "prose"],
  ];
  const empty = (
    <Empty title="No partition is moving.">
      Drain a broker, or run <code>thalweg topic reassign</code>.
    </Empty>
  );
  return (
    <Loaded from={moves}>
      {({ reassignments }) => (
        <Table label="List of moves" rows={reassignments} columns={columns} keyOf={keyOf} empty={empty} />
      )}
    </Loaded>
  );
}

function OtherServers({ state }: { state: DescribeClusterResponse }): JSX.Element {
  const rows = [
    ...state.controllers.map(({ id, endpoint, silent }) => ({
      name: `Controller ${id}`,
      endpoint,
      isDown: silent,
      role: id === state.controllerLeaderId ? "Leader" : "Follower",
    })),
    ...state.coordinators.map(({ id, endpoint, fenced, shardCount }) => ({
      name: `Coordinator ${id}`,
      endpoint,
      isDown: fenced,
      role: plural(shardCount, "shard"),
    })),
  ];
  const columns: Column<(typeof rows)[0]>[] = [
    ["Server", (row) => <strong>{row.name}</strong>],
    ["State", (row) => (row.isDown ? <Badge tone="bad">Down</Badge> : <Badge tone="good">Running</Badge>)],
    [
      "Address",
      (row) => (
        <code>
          <Name text={row.endpoint} />
        </code>
      ),
    ],
    ["Work", (row) => row.role],
  ];
  return (
    <Table
      label="List of other servers"
      rows={rows}
      columns={columns}
      keyOf={(row) => row.name}
      empty={<Empty title="The controllers do not answer." />}
    />
  );
}

function BalanceDialog({ close }: Closable): JSX.Element {
  const elect = async (): Promise<string> =>
    `${plural((await admin.electLeaders({})).elected.length, "partition")} got another leader.`;
  return (
    <Dialog title="Balance the leaders" submit="Balance" onSubmit={elect} close={close}>
      <p>Each partition gets its first replica as the leader, if that is in sync. No record is lost.</p>
    </Dialog>
  );
}

/** The view of all servers. */
export function Brokers(): JSX.Element {
  const described = useLoad("cluster", (call) => cluster.describeCluster({}, call));
  const right = onCluster(AccessOperation.DESCRIBE);
  const mayDescribe = useMay(right);
  const usage = useClusterUsage(mayDescribe === true).value;
  return (
    <Page
      title="Brokers"
      actions={<Action label="Balance leaders" needs={OPERATE} dialog={(close) => <BalanceDialog close={close} />} />}
    >
      <Loaded from={described}>
        {(state) => (
          <>
            {state.brokers.flatMap(obstacles).map((finding) => (
              <Banner key={finding.state} {...finding} />
            ))}
            <div class="card">
              <BrokerTable brokers={state.brokers} usage={usage} isFull />
            </div>
            <Card title="Moves">
              {mayDescribe && <Moves />}
              {mayDescribe === false && (
                <Empty title="Moves are hidden.">They need the right {describeRight(right)}.</Empty>
              )}
            </Card>
            <Card title="Controllers and coordinators">
              <OtherServers state={state} />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
