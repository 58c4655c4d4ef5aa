/** The records of a topic: from a start position, live, and searched. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { Topic } from "../../gen/admin_pb.js";
import { type Browser, useBrowser } from "../browse.js";
import { count, exactTime, localTime, plural } from "../format.js";
import type { Row, Start } from "../reader.js";
import { hrefWith, type Params, setParams } from "../route.js";
import { preview } from "../text.js";
import { Icon } from "../ui/icon.js";
import { Banner, Bar, Empty, Failed, None, Waiting } from "../ui/parts.js";
import { type Column, Search, Table } from "../ui/table.js";
import { RecordPanel } from "./record.js";

/** The start position in the URL. A time is in milliseconds. */
function startOf({ from, at = "" }: Params): Start {
  if (from === "offset" || from === "time") return { from, at: /^\d{1,18}$/.test(at) ? BigInt(at) : 0n };
  return { from: from === "oldest" ? from : "newest" };
}

function placeOf({ partition, record }: Row): string {
  return `${partition}:${record.offset}`;
}

const COLUMNS: Column<Row>[] = [
  [
    "Time",
    ({ record: { timestampMs = -1n } }) => <time title={exactTime(timestampMs)}>{localTime(timestampMs)}</time>,
    "time wide-only",
  ],
  ["Partition", (row) => row.partition, "number small-number wide-only"],
  ["Offset", ({ record }) => count(record.offset), "number offset"],
  ["Key", ({ record }) => (record.key ? <code>{preview(record.key, 80)}</code> : <None />), "key clipped"],
  [
    "Value",
    (row) => (
      <a key="value" class="row-link" href={hrefWith({ record: placeOf(row) })}>
        <code>{row.record.value ? preview(row.record.value, 240).trim() || "(empty)" : "(null)"}</code>
      </a>
    ),
    "clipped",
  ],
];

function StartControls({ topic, start, params }: { topic: Topic; start: Start; params: Params }): JSX.Element {
  const choose = (from: string): void =>
    setParams({ from, at: from === "time" ? `${Date.now() - 3_600_000}` : "", paused: "" });
  return (
    <>
      <select aria-label="Start at" value={start.from} onChange={(event) => choose(event.currentTarget.value)}>
        <option value="newest">Newest first</option>
        <option value="oldest">Oldest first</option>
        <option value="offset">From an offset</option>
        <option value="time">From a time</option>
      </select>
      {start.from === "offset" && (
        <input
          aria-label="First offset"
          type="number"
          min={0}
          defaultValue={`${start.at}`}
          onChange={(event) => setParams({ at: event.currentTarget.value })}
        />
      )}
      {start.from === "time" && (
        <input
          aria-label="First time"
          type="datetime-local"
          step={1}
          defaultValue={localTime(start.at).replace(" ", "T")}
          onChange={(event) => setParams({ at: `${Date.parse(event.currentTarget.value) || 0}` })}
        />
      )}
      <select
        aria-label="Partition"
        value={params.partition ?? ""}
        onChange={(event) => setParams({ partition: event.currentTarget.value })}
      >
        <option value="">All partitions</option>
        {topic.partitions.map(({ partition }) => (
          <option key={partition} value={partition}>
            Partition {partition}
          </option>
        ))}
      </select>
      <label class="tick" title="Hides the records of open and aborted transactions">
        <input
          type="checkbox"
          checked={!!params.committed}
          onChange={(event) => setParams({ committed: event.currentTarget.checked ? "1" : "" })}
        />
        Committed only
      </label>
    </>
  );
}

/** Says how far the list has looked, and offers to go on. */
function Progress({
  browser,
  isSearch,
  isBackwards,
}: {
  browser: Browser;
  isSearch: boolean;
  isBackwards: boolean;
}): JSX.Element {
  const { looked, total, found, arrived, skipped, rows, isBusy, isCut } = browser;
  const next = isSearch ? "Search on" : isBackwards ? "Older records" : "Newer records";
  return (
    <div class="table-foot">
      {isSearch && <Bar share={looked / total} label="Searched" />}
      <span>
        {isSearch
          ? `Searched ${count(looked)} of ${plural(total, "record")}, found ${count(found)}.`
          : `${plural(rows.length, "record")} shown.`}
        {arrived > 0 && ` ${count(arrived)} arrived live.`}
        {skipped > 0 && ` ${count(skipped)} came too fast, and were skipped.`}
        {isCut && " Refresh to page through older ones."}
      </span>
      {looked < total && !isCut && (
        <button type="button" onClick={isBusy ? browser.stop : browser.more}>
          {isBusy ? "Stop" : next}
        </button>
      )}
    </div>
  );
}

function Nothing({ browser, isSearch, start }: { browser: Browser; isSearch: boolean; start: Start }): JSX.Element {
  if (browser.isBusy) return <Waiting />;
  if (browser.failure || browser.notes.length > 0) return <span hidden />;
  if (browser.looked < browser.total) return <Empty title="Nothing found so far." />;
  if (isSearch) return <Empty title="No record matches." />;
  if ("at" in start) return <Empty title="There is no record from there on." />;
  return <Empty title="There is no record yet.">Press “Write record”, or send one from a program.</Empty>;
}

/** The tab with the records. */
export function Messages({ topic, params }: { topic: Topic; params: Params }): JSX.Element {
  const { q = "", partition, committed, paused, record } = params;
  const [refreshes, setRefreshes] = useState(0);
  const start = startOf(params);
  const partitions = partition ? [Number(partition)] : topic.partitions.map((one) => one.partition);
  const source = { topic: topic.name, partitions, committedOnly: !!committed };
  const key = JSON.stringify([source, topic.topicId, params.from, params.at, q, refreshes]);
  const isNewest = start.from === "newest";
  // The list stands still while a record is open.
  const wantsLive = isNewest && !paused && !record;
  const browser = useBrowser(key, source, start, q, wantsLive);
  const isLive = wantsLive && !browser.lacksFirst;
  const switchLive = (): void => {
    if (browser.lacksFirst) setRefreshes(refreshes + 1);
    setParams({ paused: isLive ? "1" : "", record: "" });
  };
  return (
    <div class={record ? "with-record" : undefined}>
      <div class="card messages">
        <div class="toolbar">
          <Search label="Search records" placeholder="Search text or key:…" value={q} />
          <StartControls topic={topic} start={start} params={params} />
          {isNewest && (
            <button type="button" class={isLive ? "live" : undefined} onClick={switchLive}>
              <Icon name={isLive ? "pause" : "play"} /> {isLive ? "Pause live" : "Resume live"}
            </button>
          )}
          <button type="button" onClick={() => setRefreshes(refreshes + 1)}>
            Refresh
          </button>
        </div>
        {browser.failure && <Failed failure={browser.failure} />}
        {browser.notes.slice(0, 3).map((note) => (
          <Banner key={note} tone="warning" state={note} next="" />
        ))}
        {(q || browser.rows.length > 0) && <Progress browser={browser} isSearch={!!q} isBackwards={isNewest} />}
        <Table
          label="List of records"
          rows={browser.rows}
          columns={COLUMNS}
          keyOf={placeOf}
          firstRows={Number.POSITIVE_INFINITY}
          classOf={(row) => (placeOf(row) === record ? "selected" : undefined)}
          empty={<Nothing browser={browser} isSearch={!!q} start={start} />}
        />
      </div>
      {record && (
        <RecordPanel
          key={record}
          topic={topic}
          place={record}
          listed={browser.rows.find((row) => placeOf(row) === record)}
        />
      )}
    </div>
  );
}
