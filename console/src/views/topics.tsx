/** The list of topics, and the creation of one. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { AccessOperation } from "../../gen/access_pb.js";
import type { TopicListing } from "../../gen/admin_pb.js";
import { admin, checkItem } from "../api.js";
import { count, plural } from "../format.js";
import { useLoad, useSettled } from "../load.js";
import { onTopic, useMay } from "../rights.js";
import { href, type Params, setParams } from "../route.js";
import { FilteredEmpty } from "../ui/filtered.js";
import { type Closable, Dialog, Field, Opener, parsePairs, type Values } from "../ui/form.js";
import { Badge, Empty, Loaded, Name, Page, Warnings } from "../ui/parts.js";
import { type Column, Pages, Search, Table } from "../ui/table.js";
import { useTopicUsage } from "../usage.js";
import { DelayedTopics } from "./delayed.js";
import { Rate, Size, UsageGaps } from "./figures.js";
import { useMirrorsByTopic } from "./mirrors.js";
import { durationValue, settingText } from "./settings.js";

const PAGE_SIZE = 50;
/** Stands for the name of a new topic until the user has typed one. */
const UNUSED_NAME = "new-topic-of-the-console";

/** The topic that the dialog's fields describe. Empty fields leave the choice to the cluster. */
function newTopic(values: Values) {
  const number = (text?: string): number | undefined => (text ? Number(text) : undefined);
  const named = Object.entries({ "retention.ms": durationValue(values.retention), "cleanup.policy": values.cleanup });
  const configs = [...named.filter((pair): pair is [string, string] => !!pair[1]), ...parsePairs(values.more, "=")];
  const [partitions, replicationFactor] = [number(values.partitions), number(values.replicas)];
  return { name: values.name?.trim() ?? "", partitions, replicationFactor, configs: Object.fromEntries(configs) };
}

function CreateDialog({ close }: Closable): JSX.Element {
  const [values, setValues] = useState<Values>({});
  const settled = useSettled(values, 300);
  const defaults = useLoad("defaults", (call) => admin.describeConfigs({}, call), 0).value?.configs;
  const retention = defaults?.find((entry) => entry.name === "retention.ms");
  // Only the controllers know the default numbers. They tell them for a topic that is not created.
  const mayAsk = useMay(onTopic(AccessOperation.CREATE, UNUSED_NAME));
  const name = settled.name || (mayAsk ? UNUSED_NAME : "");
  const checked = useLoad(
    JSON.stringify([settled, name]),
    async (call) =>
      name
        ? (await admin.createTopics({ topics: [newTopic({ ...settled, name })], validateOnly: true }, call)).results[0]
        : undefined,
    0,
  );
  const create = async (final: Values): Promise<string> => {
    const topic = newTopic(final);
    checkItem(await admin.createTopics({ topics: [topic] }));
    location.assign(href(["topics", topic.name]));
    return `Created the topic ${topic.name}.`;
  };
  const { value: result, failure } = checked;
  return (
    <Dialog title="Create a topic" submit="Create" onSubmit={create} onChange={setValues} close={close}>
      <Field label="Name" hint="Letters, digits, dots, dashes and underscores.">
        <input name="name" required maxLength={249} autocomplete="off" autocapitalize="none" />
      </Field>
      <div class="columns">
        <Field label="Partitions" hint="How many members of a group can read at once.">
          <input
            name="partitions"
            type="number"
            min={1}
            max={10_000}
            placeholder={`${result?.partitionCount ?? "Default"}`}
          />
        </Field>
        <Field label="Replicas" hint="How many brokers store each record.">
          <input
            name="replicas"
            type="number"
            min={1}
            max={1000}
            placeholder={`${result?.replicationFactor ?? "Default"}`}
          />
        </Field>
        <Field label="Keep records for" hint="Such as 12h or 30d. -1 keeps them for ever.">
          <input name="retention" placeholder={retention && settingText(retention.defaultValue, retention.unit)} />
        </Field>
        <Field label="Clean up">
          <select name="cleanup">
            <option value="">Delete old records</option>
            <option value="compact">Keep the last of each key</option>
            <option value="compact,delete">Both</option>
          </select>
        </Field>
      </div>
      <details>
        <summary>More settings</summary>
        <Field label="Settings" hint="One name=value in each line.">
          <textarea name="more" rows={3} placeholder="max.message.bytes=4MiB" />
        </Field>
      </details>
      <p class={failure ? "check bad" : "check"} role="status">
        {failure && <Name text={failure.message} />}
        {result &&
          `It will have ${plural(result.partitionCount, "partition")}, each with ${plural(result.replicationFactor, "replica")}.`}
      </p>
      {settled.name && <Warnings of={result?.warnings} />}
    </Dialog>
  );
}

/** The button that creates a topic. The right depends on the name, so the dialog checks it. */
export function CreateTopic(): JSX.Element {
  return <Opener label="Create topic" kind="primary" dialog={(close) => <CreateDialog close={close} />} />;
}

function TopicTable({ topics }: { topics: TopicListing[] }): JSX.Element {
  const usage = useTopicUsage(topics.map((topic) => topic.name)).value;
  const mirrors = useMirrorsByTopic();
  const size = (of: "offsets" | "totalBytes") => (topic: TopicListing) => (
    <Size figures={usage?.figures.get(topic.name)} of={of} partitions={topic.partitionCount} />
  );
  const rate = (of: "recordsIn" | "recordsOut") => (topic: TopicListing) => (
    <Rate figures={usage?.figures.get(topic.name)} of={of} />
  );
  const name = (topic: TopicListing): JSX.Element => (
    <>
      <a class="row-link" href={href(["topics", topic.name])}>
        {topic.name}
      </a>{" "}
      {topic.internal && <Badge tone="neutral">Internal</Badge>}
      {mirrors.has(topic.name) && <Badge tone="neutral">Read-only mirror</Badge>}
    </>
  );
  const columns: Column<TopicListing>[] = [
    ["Name", name, "name"],
    ["Partitions", (topic) => count(topic.partitionCount), "number wide-only"],
    ["Replicas", (topic) => topic.replicationFactor, "number wide-only"],
    ["Records", size("offsets"), "number wide-only"],
    ["Size", size("totalBytes"), "number"],
    ["Written", rate("recordsIn"), "number"],
    ["Read", rate("recordsOut"), "number wide-only"],
  ];
  return (
    <>
      <UsageGaps report={usage} />
      <Table label="List of topics" rows={topics} columns={columns} keyOf={(topic) => topic.name} />
    </>
  );
}

/** The view of all topics, one page at a time. */
export function Topics({ params }: { params: Params }): JSX.Element {
  const { q = "", after = "", only = "" } = params;
  const request = {
    nameContains: q.trim(),
    pageToken: after,
    pageSize: PAGE_SIZE,
    includeInternal: only !== "",
    onlyUnhealthy: only === "unhealthy",
  };
  const page = useLoad(JSON.stringify(request), (call) => admin.listTopics(request, call));
  const empty =
    q || only || after ? (
      <Empty title="No topic matches." />
    ) : (
      <FilteredEmpty by="TOPIC" title="There is no topic yet.">
        Create one to store records.
      </FilteredEmpty>
    );
  return (
    <Page title="Topics" actions={<CreateTopic />}>
      <div class="card">
        <div class="toolbar">
          <Search label="Search topics" value={q} takesFocus />
          <select
            aria-label="Which topics"
            value={only}
            onChange={(event) => setParams({ only: event.currentTarget.value, after: "" })}
          >
            <option value="">Without internal topics</option>
            <option value="all">With internal topics</option>
            <option value="unhealthy">Offline or under-replicated</option>
          </select>
        </div>
        <Loaded from={page}>{({ topics }) => (topics.length > 0 ? <TopicTable topics={topics} /> : empty)}</Loaded>
        <Pages after={after} next={page.value?.nextPageToken ?? ""} />
      </div>
      <DelayedTopics q={q.trim()} />
    </Page>
  );
}
