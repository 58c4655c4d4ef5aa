/** The records of a topic: from a start position, live, and searched. */
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import type { Topic } from "../../gen/admin_pb.js";
import { type Browser, placeOf, useBrowser } from "../browse.js";
import { count, exactTime, localTime, plural } from "../format.js";
import type { Row, Start } from "../reader.js";
import { hrefWith, type Params, setParams } from "../route.js";
import type { Style } from "../text.js";
import { Icon } from "../ui/icon.js";
import { Banner, Bar, Empty, Failed, FailedItems, Waiting } from "../ui/parts.js";
import { type Column, Search, Table } from "../ui/table.js";
import { KeyPreview, ValuePreview } from "./preview.js";
import { Outcome, RecordPanel } from "./record.js";
import { Results } from "./results.js";

/** The start position in the URL. A time is in milliseconds. */
function startOf({ from, at = "" }: Params): Start {
  if (from === "offset" || from === "time") return { from, at: /^\d{1,18}$/.test(at) ? BigInt(at) : 0n };
  return { from: from === "oldest" ? from : "newest" };
}

const STYLES: Style[] = ["Text", "Hex", "Integer", "Float"];

function columnsOf({ keys, values }: Params): Column<Row>[] {
  const [keyStyle, valueStyle] = [keys, values].map((name) => STYLES.find((style) => style.toLowerCase() === name));
  return [
    [
      "Time",
      ({ record: { timestampMs = -1n } }) => <time title={exactTime(timestampMs)}>{localTime(timestampMs)}</time>,
      "time wide-only",
    ],
    ["Partition", (row) => row.partition, "number small-number"],
    ["Offset", ({ record }) => count(record.offset), "number offset"],
    ["Key", (row) => <KeyPreview row={row} style={keyStyle} />, "key clipped"],
    [
      "Value",
      (row) => (
        <>
          <Outcome row={row} /> <ValuePreview row={row} style={valueStyle} link={hrefWith({ record: placeOf(row) })} />
        </>
      ),
      "clipped",
    ],
  ];
}

const EXAMPLES: [filter: string, finds: string][] = [
  ["zürich", "text anywhere in a record"],
  ["key=order-7", "exactly this key"],
  ["key:order", "text in the key"],
  ["header.source:shop", "text in a header"],
  ["value.customer.id=7", "a field of JSON"],
  ["value.total>100 AND value.paid!=true", "several conditions"],
  ["ff fe 00", "bytes"],
];

/** The choices that few visits need. */
function Options({ params }: { params: Params }): JSX.Element {
  const choice = (label: string, name: string): JSX.Element => (
    <label class="tick">
      {label}
      <select value={params[name] ?? ""} onChange={(event) => setParams({ [name]: event.currentTarget.value })}>
        <option value="">Automatic</option>
        {STYLES.map((style) => (
          <option key={style} value={style.toLowerCase()}>
            {style}
          </option>
        ))}
      </select>
    </label>
  );
  return (
    <details class="options">
      <summary>Filters and formats</summary>
      <dl>
        {EXAMPLES.map(([filter, finds]) => (
          <div key={filter}>
            <dt>
              <code>{filter}</code>
            </dt>
            <dd>{finds}</dd>
          </div>
        ))}
      </dl>
      <div class="toolbar bare">
        {choice("Keys as", "keys")}
        {choice("Values as", "values")}
        <label class="tick" title="Shows and filters the dates and times of a schema as ISO 8601 text">
          <input
            type="checkbox"
            checked={!!params.iso}
            onChange={(event) => setParams({ iso: event.currentTarget.checked ? "1" : "" })}
          />
          ISO times
        </label>
      </div>
    </details>
  );
}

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
          checked={!params.uncommitted}
          onChange={(event) => setParams({ uncommitted: event.currentTarget.checked ? "" : "1" })}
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
  children,
}: {
  browser: Browser;
  isSearch: boolean;
  isBackwards: boolean;
  children: ComponentChildren;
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
      {children}
      {looked < total && !isCut && (
        <button type="button" onClick={isBusy ? browser.stop : browser.more}>
          {isBusy ? "Stop" : next}
        </button>
      )}
    </div>
  );
}

function Nothing({
  browser,
  isSearch,
  isPartial,
}: {
  browser: Browser;
  isSearch: boolean;
  isPartial: boolean;
}): JSX.Element {
  if (browser.isBusy) return <Waiting />;
  if (browser.failure || browser.notes.length > 0) return <span hidden />;
  if (browser.looked < browser.total) return <Empty title="Nothing found so far." />;
  if (isSearch) return <Empty title="No record matches." />;
  if (isPartial) return <Empty title="There is no record with these choices." />;
  return <Empty title="There is no record yet.">Press “Write record”, or send one from a program.</Empty>;
}

/** The tab with the records. */
export function Messages({ topic, params }: { topic: Topic; params: Params }): JSX.Element {
  const { q = "", partition, uncommitted, paused, record } = params;
  const [refreshes, setRefreshes] = useState(0);
  const start = startOf(params);
  const partitions = partition ? [Number(partition)] : topic.partitions.map((one) => one.partition);
  const source = { topic: topic.name, partitions, filter: q, committedOnly: !uncommitted, isoTimes: !!params.iso };
  const key = JSON.stringify([source, topic.topicId, params.from, params.at, refreshes]);
  const isNewest = start.from === "newest";
  // The list stands still while a record is open.
  const wantsLive = isNewest && !paused && !record;
  const browser = useBrowser(key, source, start, wantsLive);
  const isLive = wantsLive && !browser.lacksFirst;
  const switchLive = (): void => {
    if (browser.lacksFirst) setRefreshes(refreshes + 1);
    setParams({ paused: isLive ? "1" : "", record: "" });
  };
  return (
    <div class={record ? "with-record" : undefined}>
      <div class="card messages">
        <div class="toolbar">
          <Search label="Search records" placeholder="Search text, key=… or value.field=…" value={q} />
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
        <Options params={params} />
        {browser.failure && <Failed failure={browser.failure} />}
        {browser.notes.slice(0, 3).map((note) => (
          <Banner key={note} tone="warning" state={note} next="" />
        ))}
        <FailedItems items={browser.notes.slice(3)} />
        {(q || browser.rows.length > 0) && (
          <Progress browser={browser} isSearch={!!q} isBackwards={isNewest}>
            {browser.rows.length > 0 && <Results source={source} start={start} />}
          </Progress>
        )}
        <Table
          label="List of records"
          rows={browser.rows}
          columns={columnsOf(params)}
          keyOf={placeOf}
          firstRows={Number.POSITIVE_INFINITY}
          classOf={(row) => (placeOf(row) === record ? "selected" : undefined)}
          empty={<Nothing browser={browser} isSearch={!!q} isPartial={"at" in start || !!partition} />}
        />
      </div>
      {record && (
        <RecordPanel
          key={record}
          topic={topic}
          place={record}
          isoTimes={source.isoTimes}
          listed={browser.rows.find((row) => placeOf(row) === record)}
        />
      )}
    </div>
  );
}
