/** The list of groups. Only the groups of the page are described. */
import type { JSX } from "preact";
import { type GroupDescription, GroupState, type ListedGroup } from "../../gen/group_pb.js";
import { failedItems, groups } from "../api.js";
import { count, plural } from "../format.js";
import type { Tone } from "../health.js";
import { useLoad } from "../load.js";
import { hasPartialLag, lastCommit, totalLag } from "../progress.js";
import { href, type Params } from "../route.js";
import { FilteredEmpty } from "../ui/filtered.js";
import { Ago, Badge, Banner, Empty, FailedItems, Loaded, Name, None, Page, Sum, Unknown } from "../ui/parts.js";
import { type Column, Pages, Search, Table } from "../ui/table.js";

const PAGE_SIZE = 25;

const STATES: Partial<Record<GroupState, [Tone, string]>> = {
  [GroupState.EMPTY]: ["neutral", "No members"],
  [GroupState.ASSIGNING]: ["warning", "Assigning"],
  [GroupState.RECONCILING]: ["warning", "Rebalancing"],
  [GroupState.STABLE]: ["good", "Stable"],
};

/** The state of a group. */
export function GroupBadge({ state }: { state: GroupState }): JSX.Element {
  const [tone, name] = STATES[state] ?? ["neutral", "Unknown"];
  return <Badge tone={tone}>{name}</Badge>;
}

/** The lag of a group. */
export function Lag({ group }: { group: GroupDescription }): JSX.Element {
  if (group.partitions.length === 0 && !group.hasHiddenTopics) return <None />;
  return <Sum value={totalLag(group)} isPartial={hasPartialLag(group)} format={count} />;
}

/** The protocol of a group's members. */
export function protocolName(protocolType: string, members: number): string {
  if (protocolType) return `Kafka classic (${protocolType})`;
  return members > 0 ? "gRPC or KIP-848" : "–";
}

function GroupTable({ listed, topic }: { listed: ListedGroup[]; topic: string }): JSX.Element {
  const groupIds = listed.map((group) => group.groupId);
  const described = useLoad(JSON.stringify(groupIds), (call) => groups.describeGroups({ groupIds }, call));
  const of = (show: (group: GroupDescription) => JSX.Element) => (row: ListedGroup) => {
    const result = described.value?.groups.find((one) => one.groupId === row.groupId);
    if (described.failure || result?.error) return <Unknown />;
    if (!result?.group) return <None>…</None>;
    const isShown = (one: { topic: string }): boolean => !topic || one.topic === topic;
    const { partitions, uncommitted, hasHiddenTopics } = result.group;
    return show({
      ...result.group,
      partitions: partitions.filter(isShown),
      uncommitted: uncommitted.filter(isShown),
      hasHiddenTopics: hasHiddenTopics && !topic,
    });
  };
  const topics = (group: GroupDescription): JSX.Element => {
    const names = [...new Set(group.partitions.map((one) => one.topic))];
    return <>{names.length > 2 ? plural(names.length, "topic") : names.join(", ")}</>;
  };
  const columns: Column<ListedGroup>[] = [
    [
      "Group",
      ({ groupId }) => (
        <a class="row-link" href={href(["groups", groupId])}>
          <Name text={groupId} />
        </a>
      ),
      "name",
    ],
    ["State", (row) => <GroupBadge state={row.state} />],
    ["Protocol", (row) => <Name text={protocolName(row.protocolType, row.members)} />, "wide-only"],
    ["Topics", of(topics), "name wide-only"],
    ["Members", (row) => count(row.members), "number wide-only"],
    ["Lag", of((group) => <Lag group={group} />), "number"],
    ["Last commit", of((group) => <Ago ms={lastCommit(group)} />), "number wide-only"],
  ];
  return (
    <>
      <FailedItems items={failedItems(described.value?.groups ?? [], ({ groupId }) => `Group ${groupId}`)} />
      <Table label="List of groups" rows={listed} columns={columns} keyOf={(row) => row.groupId} />
    </>
  );
}

/** One page of all groups, or of those that read `topic`. */
export function GroupList({ topic = "", params }: { topic?: string; params: Params }): JSX.Element {
  const { q = "", after = "" } = params;
  const request = { topic, idContains: q.trim(), pageToken: after, pageSize: PAGE_SIZE, allowPartial: true };
  const page = useLoad(JSON.stringify(request), (call) => groups.listGroups(request, call));
  const hint = (
    <>
      A group appears when a consumer joins it: <code>thalweg consume {topic || "TOPIC"} --group NAME</code>
    </>
  );
  const empty =
    q || after ? (
      <Empty title="No group matches." />
    ) : (
      <FilteredEmpty by="GROUP" title={topic ? "No group reads this topic." : "There is no group yet."}>
        {hint}
      </FilteredEmpty>
    );
  const missing = page.value?.missingShards.length;
  return (
    <div class="card">
      <div class="toolbar">
        <Search label="Search groups" value={q} takesFocus={!topic} />
      </div>
      {!!missing && (
        <Banner
          tone="warning"
          state={`The groups of ${plural(missing, "shard")} are missing.`}
          next="The overview shows what is down."
        />
      )}
      <Loaded from={page}>
        {({ groups: listed }) => (listed.length > 0 ? <GroupTable listed={listed} topic={topic} /> : empty)}
      </Loaded>
      <Pages after={after} next={page.value?.nextPageToken ?? ""} />
    </div>
  );
}

/** The view of all groups. */
export function Groups({ params }: { params: Params }): JSX.Element {
  return (
    <Page title="Groups">
      <GroupList params={params} />
    </Page>
  );
}
