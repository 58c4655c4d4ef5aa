/** The state of the whole cluster. */
import type { JSX } from "preact";
import { AccessOperation } from "../../gen/access_pb.js";
import { BackupRestoreState, type BackupStatus } from "../../gen/backup_pb.js";
import type { DescribeClusterResponse, Problem } from "../../gen/cluster_pb.js";
import { admin, cluster } from "../api.js";
import { durabilityConcern, gap, type Sight, summarize } from "../attention.js";
import { bytes, compact, count, duration } from "../format.js";
import { assess, type Tone } from "../health.js";
import { useLoad } from "../load.js";
import { mirrorOfProblem } from "../mirror.js";
import { describeRight, onCluster, useIsSuperUser, useMay } from "../rights.js";
import { href } from "../route.js";
import { TIMEOUT_MS, useSurvey } from "../survey.js";
import { Chart } from "../ui/chart.js";
import { FilteredEmpty } from "../ui/filtered.js";
import { Banner, Card, Empty, Loaded, Name, None, Page, Stats, Sum } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";
import { type Rates, type Report, useClusterUsage } from "../usage.js";
import { Attention } from "./attention.js";
import { BrokerTable } from "./brokers.js";
import { UsageGaps } from "./figures.js";
import { PartitionTable } from "./partitions.js";
import { CreateTopic } from "./topics.js";

/** The charts of records and bytes per second. */
export function RateCharts({ rates }: { rates: Rates[] }): JSX.Element {
  return (
    <div class="columns">
      <Card title="Records per second">
        <Chart
          samples={rates}
          format={compact}
          lines={[
            ["Written", (one) => one.recordsIn],
            ["Read", (one) => one.recordsOut],
          ]}
        />
      </Card>
      <Card title="Bytes per second">
        <Chart
          samples={rates}
          format={bytes}
          base={1024}
          lines={[
            ["Written", (one) => one.bytesIn],
            ["Read", (one) => one.bytesOut],
          ]}
        />
      </Card>
    </div>
  );
}

/** What to do about a problem. A super user gets a link to the mirror that has it. */
function Remedy({ of: problem }: { of: Problem }): JSX.Element {
  const mirror = mirrorOfProblem(problem);
  const remedy = <Name text={problem.remedy || "The cluster repairs this by itself."} />;
  return useIsSuperUser() && mirror ? <a href={href(["mirrors", mirror])}>See the mirror {mirror}</a> : remedy;
}

const PROBLEM_COLUMNS: Column<Problem>[] = [
  ["Broker", (problem) => problem.brokerId],
  ["Problem", (problem) => <Name text={problem.message} />, "prose"],
  ["What to do", (problem) => <Remedy of={problem} />, "prose"],
];

/** The number of topics with offline or under-replicated partitions that are listed. */
const MAX_UNHEALTHY_TOPICS = 20;

function UnhealthyPartitions(): JSX.Element {
  const found = useLoad("unhealthy", async (call) => {
    const page = await admin.listTopics(
      { onlyUnhealthy: true, includeInternal: true, pageSize: MAX_UNHEALTHY_TOPICS },
      call,
    );
    const names = page.topics.map((topic) => topic.name);
    const topics = names.length > 0 ? (await admin.describeTopics({ names }, call)).results : [];
    const all = topics.flatMap(({ name, topic }) => topic?.partitions.map((state) => ({ topic: name, state })) ?? []);
    const rows = all.filter(({ state }) => state.leaderId < 0 || state.isr.length < state.replicas.length);
    const rank = ({ topic, state }: (typeof rows)[0]): number =>
      (state.leaderId < 0 ? 0 : 2) + Number(topic.startsWith("__"));
    return { rows: rows.sort((one, other) => rank(one) - rank(other)), hasMore: page.nextPageToken !== "" };
  });
  const all = <a href={href(["topics"], { only: "unhealthy" })}>All such topics</a>;
  return (
    <Card title="Partitions that need attention" actions={found.value?.hasMore && all}>
      <Loaded from={found}>
        {({ rows }) => (
          <PartitionTable
            rows={rows}
            showsTopics
            empty={<Empty title="They belong to topics that you may not see." />}
          />
        )}
      </Loaded>
    </Card>
  );
}

/** A restore point is too old after this many intervals. The alert has the same limit. */
const LATE_BACKUP_INTERVALS = 3n;

/** The age of the newest complete restore point, or why it is not shown. */
function backupFigure(backup: BackupStatus): [string, JSX.Element | string, Tone?] {
  const label = "Last backup";
  const { newestCompleteAgeMs: ageMs, intervalMs } = backup;
  if (backup.restoreState === BackupRestoreState.RUNNING) return [label, <small>A restore is in progress</small>];
  if (!backup.isEnabled) return [label, <small>Backups are off</small>];
  if (ageMs === undefined) return [label, <small>No restore point yet</small>];
  const isLate = intervalMs > 0n && ageMs > LATE_BACKUP_INTERVALS * intervalMs;
  return [label, ageMs < 1000n ? "just now" : `${duration(ageMs)} ago`, isLate ? "warning" : undefined];
}

function Figures({ state, usage }: { state: DescribeClusterResponse; usage?: Report }): JSX.Element {
  const { brokers, offlinePartitions: offline, underReplicatedPartitions: short } = state;
  const running = brokers.filter((broker) => !broker.fenced).length;
  const total = usage?.figures.get("");
  const isPartial = offline > 0 || !!usage?.silent.length;
  const stored = <Sum value={total?.totalBytes} isPartial={isPartial} format={bytes} />;
  return (
    <Stats
      items={[
        ["Brokers running", `${running} of ${brokers.length}`, running < brokers.length ? "warning" : undefined],
        ["Partitions", count(state.partitionCount)],
        ["Offline", count(offline), offline > 0 ? "bad" : undefined],
        ["Under-replicated", count(short), short > 0 ? "warning" : undefined],
        ["Stored", usage ? stored : <None key="none" />],
        ...(state.backup ? [backupFigure(state.backup)] : []),
      ]}
    />
  );
}

function useSight(mayDescribeCluster: boolean | undefined): Sight {
  if (useIsSuperUser()) return "everything";
  return mayDescribeCluster ? "cluster" : "resources";
}

/** The first view. */
export function Overview(): JSX.Element {
  const described = useLoad("cluster", (call) => cluster.describeCluster({}, { ...call, timeoutMs: TIMEOUT_MS }));
  const first = useLoad("first topic", (call) => admin.listTopics({ pageSize: 1 }, call));
  const right = onCluster(AccessOperation.DESCRIBE);
  const mayDescribe = useMay(right);
  const sight = useSight(mayDescribe);
  const { value: usage, failure } = useClusterUsage(mayDescribe === true);
  const survey = useSurvey({
    concerns: described.value?.durabilityWarnings.map(durabilityConcern) ?? [],
    gaps: failure ? [gap("Disks and rates", failure.message)] : [],
  });
  const total = usage?.figures.get("");
  return (
    <Page title="Overview">
      <Loaded from={described}>
        {(state) => (
          <>
            {!described.failure && <Banner {...(assess(state) ?? summarize(survey, sight))} />}
            {state.securityWarnings.map((warning) => (
              <Banner key={warning} tone="neutral" state="Security:" next={warning} />
            ))}
            {first.value?.topics.length === 0 && (
              <Card title="Get started">
                <FilteredEmpty by="TOPIC" title="There is no topic yet.">
                  <p>A topic stores records. Create one, and write a record to it.</p>
                  <CreateTopic />
                </FilteredEmpty>
              </Card>
            )}
            <UsageGaps report={usage} />
            <Figures state={state} usage={usage} />
            {!described.failure && <Attention survey={survey} />}
            {mayDescribe === false ? (
              <Banner
                tone="neutral"
                state="Rates, disks and problems are hidden."
                next={`They need the right ${describeRight(right)}.`}
              />
            ) : (
              <RateCharts rates={total?.rates ?? []} />
            )}
            {state.problems.length > 0 && (
              <Card title="Problems">
                <Table
                  label="List of problems"
                  rows={state.problems}
                  columns={PROBLEM_COLUMNS}
                  firstRows={10}
                  keyOf={(one) => `${one.brokerId} ${one.kind} ${one.subject}`}
                />
              </Card>
            )}
            <Card title="Brokers">
              <BrokerTable brokers={state.brokers} usage={usage} />
            </Card>
            {state.offlinePartitions + state.underReplicatedPartitions > 0 && <UnhealthyPartitions />}
          </>
        )}
      </Loaded>
    </Page>
  );
}
