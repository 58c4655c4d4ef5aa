/** The mirrors that copy other clusters into this one. */
import type { JSX } from "preact";
import { type MirrorDescription, MirrorState, type MirrorTopic } from "../../gen/mirror_pb.js";
import { mirrors } from "../api.js";
import { count, duration, fullSentence } from "../format.js";
import type { Tone } from "../health.js";
import { useLoad } from "../load.js";
import { LATE_COPY_MS, lagOf, mirrorsByTopic, progressFindings, unpromotedTopics } from "../mirror.js";
import { useIsSuperUser } from "../rights.js";
import { href } from "../route.js";
import { Badge, Banner, Card, Empty, Loaded, Name, None, Page, Stats, Sum, Unknown } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";

/** The time between two loads for the views of topics. Each load makes the broker call all other brokers. */
const TOPICS_REFRESH_MS = 10_000;

const STATES: Record<MirrorState, [label: string, Tone]> = {
  [MirrorState.UNSPECIFIED]: ["Unknown", "neutral"],
  [MirrorState.MIRRORING]: ["Mirroring", "good"],
  [MirrorState.PAUSED]: ["Paused", "neutral"],
  [MirrorState.FAILED]: ["Failed", "bad"],
  [MirrorState.PROMOTING]: ["Promoting", "warning"],
  [MirrorState.PROMOTED]: ["Promoted", "neutral"],
};

/** The mirror of each read-only mirror topic. It is empty unless the user may describe mirrors. */
export function useMirrorsByTopic(): Map<string, string> {
  const isSuperUser = useIsSuperUser();
  const found = useLoad(
    "mirror topics",
    async (call) => mirrorsByTopic(isSuperUser ? (await mirrors.describeMirrors({}, call)).mirrors : []),
    isSuperUser ? TOPICS_REFRESH_MS : 0,
  );
  return found.value ?? new Map();
}

/** A state as a badge. A copy with a problem does not look healthy. */
function State({ of, hasProblem }: { of: MirrorState; hasProblem: boolean }): JSX.Element {
  const [label, tone] = STATES[of] ?? STATES[MirrorState.UNSPECIFIED];
  return <Badge tone={hasProblem && tone === "good" ? "warning" : tone}>{label}</Badge>;
}

/** The offsets that these topics lack. */
function LagOffsets({ of }: { of: MirrorTopic[] }): JSX.Element {
  const { offsets, isPartial } = lagOf(of);
  return of.length > 0 ? <Sum value={offsets} isPartial={isPartial} format={count} /> : <None />;
}

/** The longest time since one of these topics had all records. */
function LagTime({ of }: { of: MirrorTopic[] }): JSX.Element {
  const { ms } = lagOf(of);
  if (of.length === 0) return <None />;
  return ms === undefined ? <Unknown /> : <span>{duration(ms)}</span>;
}

function OffsetsAge({ of: mirror }: { of: MirrorDescription }): JSX.Element {
  if (mirror.state === MirrorState.PROMOTED) return <None />;
  return mirror.offsetsAgeMs === undefined ? <Unknown /> : <span>{duration(mirror.offsetsAgeMs)}</span>;
}

function countProblems(mirror: MirrorDescription): number {
  return mirror.problems.length + mirror.topics.filter((topic) => topic.problem).length;
}

function MirrorBadge({ of: mirror }: { of: MirrorDescription }): JSX.Element {
  return <State of={mirror.state} hasProblem={countProblems(mirror) + progressFindings(mirror).length > 0} />;
}

function nameLink(section: string, name: string): JSX.Element {
  return (
    <a class="row-link" href={href([section, name])}>
      {name}
    </a>
  );
}

const MIRROR_COLUMNS: Column<MirrorDescription>[] = [
  ["Name", (mirror) => nameLink("mirrors", mirror.name), "name"],
  ["State", (mirror) => <MirrorBadge of={mirror} />],
  ["Topics", (mirror) => count(mirror.topics.length), "number wide-only"],
  ["Lag", (mirror) => <LagOffsets of={unpromotedTopics(mirror)} />, "number"],
  ["Behind", (mirror) => <LagTime of={unpromotedTopics(mirror)} />, "number"],
  ["Age of offsets", (mirror) => <OffsetsAge of={mirror} />, "number wide-only"],
  ["Problems", (mirror) => count(countProblems(mirror)), "number"],
  ["Warnings", (mirror) => count(mirror.topics.flatMap((topic) => topic.warnings).length), "number"],
];

function ifUnpromoted(topic: MirrorTopic): MirrorTopic[] {
  return topic.state === MirrorState.PROMOTED ? [] : [topic];
}

const TOPIC_COLUMNS: Column<MirrorTopic>[] = [
  ["Topic", (topic) => nameLink("topics", topic.name), "name"],
  ["State", (topic) => <State of={topic.state} hasProblem={!!topic.problem || (topic.lagMs ?? 0n) > LATE_COPY_MS} />],
  ["Partitions", (topic) => count(topic.partitions), "number wide-only"],
  ["Lag", (topic) => <LagOffsets of={ifUnpromoted(topic)} />, "number"],
  ["Behind", (topic) => <LagTime of={ifUnpromoted(topic)} />, "number"],
];

/** A text of the brokers about a mirror, or about one of its topics. */
interface Remark {
  kind: "Problem" | "Warning" | "Note";
  topic?: string;
  text: string;
}

const REMARK_TONES: Record<Remark["kind"], Tone> = { Problem: "bad", Warning: "warning", Note: "neutral" };

const REMARK_COLUMNS: Column<Remark>[] = [
  ["Kind", ({ kind }) => <Badge tone={REMARK_TONES[kind]}>{kind}</Badge>],
  ["Topic", ({ topic }) => (topic ? <a href={href(["topics", topic])}>{topic}</a> : <None />), "name"],
  ["Message", ({ text }) => <Name text={fullSentence(text)} />, "prose"],
];

/** The problems of a mirror, then its warnings, then its notes. */
function remarksOf({ problems, topics, notes }: MirrorDescription): Remark[] {
  const remarks = (kind: Remark["kind"], texts: string[], topic?: string): Remark[] =>
    [...new Set(texts)].filter(Boolean).map((text) => ({ kind, topic, text }));
  return [
    ...remarks("Problem", problems),
    ...topics.flatMap((topic) => remarks("Problem", [topic.problem], topic.name)),
    ...topics.flatMap((topic) => remarks("Warning", topic.warnings, topic.name)),
    ...remarks("Note", notes),
  ];
}

function Details({ of: mirror }: { of: MirrorDescription }): JSX.Element {
  const [copied, remarks] = [unpromotedTopics(mirror), remarksOf(mirror)];
  const source = `Source: ${mirror.bootstrap.join(", ")} (cluster ${mirror.sourceClusterId})`;
  return (
    <>
      {progressFindings(mirror).map((finding) => (
        <Banner key={finding.next} {...finding} />
      ))}
      <p class="muted">
        <Name text={source} />
      </p>
      <Stats
        items={[
          ["State", <MirrorBadge key="state" of={mirror} />],
          ["Lag", <LagOffsets key="lag" of={copied} />],
          ["Behind", <LagTime key="behind" of={copied} />],
          ["Age of offsets", <OffsetsAge key="age" of={mirror} />],
        ]}
      />
      {remarks.length > 0 && (
        <Card title="Problems, warnings and notes">
          <Table
            label="List of messages"
            rows={remarks}
            columns={REMARK_COLUMNS}
            firstRows={10}
            keyOf={({ kind, topic, text }) => `${kind} ${topic} ${text}`}
          />
        </Card>
      )}
      <Card title="Topics">
        <Table
          label="List of mirror topics"
          rows={mirror.topics}
          columns={TOPIC_COLUMNS}
          keyOf={(topic) => topic.name}
          empty={<Empty title="The mirror has no topic." />}
        />
      </Card>
    </>
  );
}

function List({ of }: { of: MirrorDescription[] }): JSX.Element {
  const empty = (
    <Empty title="There is no mirror.">
      <code>thalweg mirror create</code> copies a Kafka or Thalweg cluster into this one.
    </Empty>
  );
  return (
    <div class="card">
      <Table label="List of mirrors" rows={of} columns={MIRROR_COLUMNS} keyOf={(one) => one.name} empty={empty} />
    </div>
  );
}

function Content({ name }: { name?: string }): JSX.Element {
  const found = useLoad(name ?? "", async (call) => (await mirrors.describeMirrors({ name }, call)).mirrors);
  return (
    <Loaded from={found}>
      {(all) => (name === undefined ? <List of={all} /> : all[0] && <Details of={all[0]} />)}
    </Loaded>
  );
}

/** The view of all mirrors, or of the one with this name. */
export function Mirrors({ name }: { name?: string }): JSX.Element {
  const parent = name === undefined ? undefined : { title: "Mirrors", href: href(["mirrors"]) };
  return (
    <Page title={name ?? "Mirrors"} parent={parent}>
      {useIsSuperUser() ? (
        <Content name={name} />
      ) : (
        <Banner tone="neutral" state="Mirrors are hidden." next="Only super users can see them." />
      )}
    </Page>
  );
}
