/** One topic, with its tabs. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { AccessOperation } from "../../gen/access_pb.js";
import type { Topic as Described } from "../../gen/admin_pb.js";
import { admin, checkItem } from "../api.js";
import { count } from "../format.js";
import { useLoad } from "../load.js";
import { readOnlyFinding } from "../mirror.js";
import { onTopic } from "../rights.js";
import { href, type Params } from "../route.js";
import { subjectHref, useTypedParts } from "../schema.js";
import { Action, type Closable, Dialog, Field } from "../ui/form.js";
import { Banner, Loaded, Page, Stats, Tabs, Warnings } from "../ui/parts.js";
import { type Figures, useTopicUsage } from "../usage.js";
import { DelayedList, DelayStats, useDelays } from "./delayed.js";
import { Rate, Size, StoreStats, UsageGaps } from "./figures.js";
import { GroupList } from "./groups.js";
import { Messages } from "./messages.js";
import { useMirrorsByTopic } from "./mirrors.js";
import { RateCharts } from "./overview.js";
import { Partitions } from "./partitions.js";
import { QueueList } from "./queues.js";
import { Settings } from "./settings.js";
import { WriteRecord } from "./write.js";

const TABS = ["Messages", "Delayed", "Partitions", "Groups", "Queues", "Rates", "Settings"];

function DeleteDialog({ name, close }: Closable & { name: string }): JSX.Element {
  const [typed, setTyped] = useState<string>();
  const remove = async (): Promise<string> => {
    checkItem(await admin.deleteTopics({ names: [name] }));
    location.assign(href(["topics"]));
    return `Deleted the topic ${name}.`;
  };
  return (
    <Dialog
      title={`Delete ${name}`}
      submit="Delete the topic"
      isDangerous
      isBlocked={typed !== name}
      onChange={(values) => setTyped(values.name)}
      onSubmit={remove}
      close={close}
    >
      <p>
        Clients lose its records at once. If the cluster keeps deleted topics, by default for a day,{" "}
        <code>thalweg topic undelete</code> brings it back.
      </p>
      <Field label="Type the topic's name">
        <input name="name" autocomplete="off" autocapitalize="none" />
      </Field>
    </Dialog>
  );
}

function Tab({
  tab,
  topic,
  figures,
  params,
  onChanged,
}: {
  tab: string;
  topic: Described;
  figures?: Figures;
  params: Params;
  onChanged: () => void;
}): JSX.Element {
  switch (tab) {
    case "partitions":
      return <Partitions topic={topic} />;
    case "groups":
      return <GroupList topic={topic.name} params={params} />;
    case "queues":
      return <QueueList topic={topic.name} params={params} />;
    case "rates":
      return <RateCharts rates={figures?.rates ?? []} />;
    case "settings":
      return <Settings topic={topic.name} filter={params.q ?? ""} onChanged={onChanged} />;
    default:
      return <Messages topic={topic} params={params} />;
  }
}

/** The view of one topic. */
export function Topic({ name, params }: { name: string; params: Params }): JSX.Element {
  const described = useLoad(
    name,
    async (call) => (await admin.describeTopics({ names: [name] }, call)).results[0]?.topic,
  );
  const usage = useTopicUsage(described.value ? [name] : []).value;
  const figures = usage?.figures.get(name);
  const typedParts = useTypedParts(name);
  const mirror = useMirrorsByTopic().get(name);
  const readOnly = described.value && readOnlyFinding(described.value, mirror);
  const tab = params.tab ?? "messages";
  const delays = useDelays(name);
  const delayStats = <DelayStats of={delays.value?.[0]} />;
  const delayed = <DelayedList topic={name} counts={delays} params={params} />;
  // Delayed records outlast their topic.
  const hasOnlyDelayed = described.failure?.kind === "missing" && !!delays.value?.length;
  const tabs = TABS.map((title) => ({
    title,
    href: href(["topics", name], { tab: title.toLowerCase() }),
    isCurrent: title.toLowerCase() === tab,
  }));
  const actions = described.value && !described.value.internal && (
    <>
      {typedParts.map((part) => (
        <a key={part} class="button" href={subjectHref(`${name}-${part}`)}>
          {part === "key" ? "Key" : "Value"} schema
        </a>
      ))}
      {!readOnly && <WriteRecord topic={described.value} />}
      <Action
        label="Delete"
        subject="topic"
        kind="danger"
        needs={onTopic(AccessOperation.DELETE, name)}
        dialog={(close) => <DeleteDialog name={name} close={close} />}
      />
    </>
  );
  const parent = { title: "Topics", href: href(["topics"]) };
  if (hasOnlyDelayed) {
    return (
      <Page title={name} parent={parent}>
        {delayStats}
        {delayed}
      </Page>
    );
  }
  return (
    <Page title={name} parent={parent} actions={actions}>
      <Loaded from={described}>
        {(topic) =>
          topic && (
            <>
              {readOnly && <Banner {...readOnly} />}
              <Warnings of={topic.warnings} />
              <UsageGaps report={usage} />
              <Stats
                items={[
                  [
                    "Records",
                    <Size key="records" figures={figures} of="offsets" partitions={topic.partitions.length} />,
                  ],
                  ["Size", <Size key="size" figures={figures} of="totalBytes" partitions={topic.partitions.length} />],
                  ["Written", <Rate key="rate" figures={figures} of="recordsIn" />],
                  ["Partitions", count(topic.partitions.length)],
                  ["Replicas", topic.replicationFactor],
                ]}
              />
              <StoreStats figures={figures} partitions={topic.partitions.length} />
              {delayStats}
              <Tabs label="Parts of the topic" tabs={tabs} />
              {tab === "delayed" ? (
                delayed
              ) : (
                <Tab key={tab} tab={tab} topic={topic} figures={figures} params={params} onChanged={described.reload} />
              )}
            </>
          )
        }
      </Loaded>
    </Page>
  );
}
