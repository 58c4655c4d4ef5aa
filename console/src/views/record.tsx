/** One record in full. */
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Topic } from "../../gen/admin_pb.js";
import { RecordOutcome } from "../../gen/consumer_pb.js";
import type { DecodedData } from "../../gen/schema_pb.js";
import { sizeOf } from "../browse.js";
import { download } from "../export.js";
import { bytes, exactTime, localTime } from "../format.js";
import { useLoad } from "../load.js";
import { type Decodable, type Row, readFirst } from "../reader.js";
import { hrefWith } from "../route.js";
import { formatName, schemaHref } from "../schema.js";
import { hexDump, isBinary, isJson, preview, toAnyText, toBytes, toNumber, toText, visible } from "../text.js";
import { Icon } from "../ui/icon.js";
import { Json } from "../ui/json.js";
import { Badge, Banner, Empty, Loaded, Name, None } from "../ui/parts.js";
import { Table } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { WriteRecord } from "./write.js";

/** This many bytes are shown at first. */
const FIRST_BYTES = 16_384;
/** No more than this many are ever shown. The rest needs the download. */
const MAX_BYTES = 262_144;

type Style = "JSON" | "Text" | "Hex" | "Number";

/** Marks a record that readers of committed records do not get. */
export function Outcome({ row: { outcome } }: { row: Row }): JSX.Element | null {
  if (outcome === RecordOutcome.ABORTED) return <Badge tone="bad">Aborted</Badge>;
  return outcome === RecordOutcome.PENDING ? <Badge tone="warning">Pending</Badge> : null;
}

/** What the marks mean. */
export function OutcomeBanner({ row: { outcome } }: { row: Row }): JSX.Element | null {
  if (outcome === RecordOutcome.ABORTED) {
    return <Banner tone="bad" state="Its transaction was aborted." next="Readers of committed records skip it." />;
  }
  if (outcome !== RecordOutcome.PENDING) return null;
  const state = "Its transaction is open, or an earlier one is.";
  return <Banner tone="warning" state={state} next="Readers of committed records do not get it yet." />;
}

async function copy(text: string): Promise<void> {
  try {
    await navigator.clipboard.writeText(text);
    toast("Copied.");
  } catch {
    toast("The browser allows no copying here. Select the text, or download it.");
  }
}

function Content({ data, style, most }: { data: Uint8Array; style: Style; most: number }): JSX.Element {
  if (style === "Hex") return <>{hexDump(data, most)}</>;
  if (style === "Number") {
    const float = toNumber(data, "Float");
    return <>{`Integer  ${toNumber(data, "Integer")}${float ? `\nFloat    ${float}` : ""}`}</>;
  }
  if (style === "Text") return <>{visible(toAnyText(data, most), true)}</>;
  return <Json text={toAnyText(data, most)} />;
}

interface BytesProps {
  title: string;
  data: Uint8Array;
  decoded?: DecodedData;
  /** The name of a download, without its extension. */
  file: string;
}

/** The schema of a key or value, or why it does not decode. Text without a schema needs no reason. */
function SchemaNote({ title, data, decoded, file }: BytesProps): JSX.Element | null {
  if (!decoded || (!decoded.json && decoded.schemaId === undefined && !isBinary(data, FIRST_BYTES))) return null;
  const { json, problem, schemaId, format, message } = decoded;
  return (
    <small class="sentence">
      <Name text={json ? `Decoded${message && ` as ${message}`}.` : `Not decoded: ${problem}.`} />{" "}
      {schemaId !== undefined && format > 0 && (
        <a href={schemaHref(schemaId)}>
          Schema {schemaId} ({formatName(format)})
        </a>
      )}{" "}
      {json && (
        <button
          type="button"
          class="link"
          aria-label={`Download JSON of the ${title.toLowerCase()}`}
          onClick={() => download(`${file}.json`, [json])}
        >
          Download JSON
        </button>
      )}
    </small>
  );
}

/** A key or a value as JSON, text, hexadecimal digits or a number. "Download" always saves the stored bytes. */
function Bytes({ title, data, decoded, file }: BytesProps): JSX.Element {
  const json = useMemo(() => (decoded?.json ? toBytes(decoded.json) : undefined), [decoded]);
  const text = useMemo(() => toText(data), [data]);
  const styles = useMemo((): Style[] => {
    if (json) return ["JSON", "Hex", "Text"];
    const number: Style[] = toNumber(data, "Integer") ? ["Number"] : [];
    if (text === undefined || isBinary(data, FIRST_BYTES)) return ["Hex", "Text", ...number];
    return isJson(text) ? ["JSON", "Text", "Hex"] : ["Text", "Hex", ...number];
  }, [data, text, json]);
  const [style, setStyle] = useState(styles[0] ?? "Hex");
  const [most, setMost] = useState(FIRST_BYTES);
  const shown = (style === "JSON" && json) || data;
  const content = useMemo(() => <Content data={shown} style={style} most={most} />, [shown, style, most]);
  const digits = (): string => Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join("");
  const copied = (): string => (json && style === "Hex" ? digits() : (toText(shown) ?? digits()));
  const extension = json ? "bin" : { JSON: "json", Text: "txt", Hex: "bin", Number: "bin" }[styles[0] ?? "Hex"];
  return (
    <div class="bytes">
      <div class="bytes-head">
        <h3>{title}</h3>
        <fieldset class="choice" aria-label={`Form of the ${title.toLowerCase()}`}>
          {styles.map((one) => (
            <button key={one} type="button" aria-pressed={one === style} onClick={() => setStyle(one)}>
              {one}
            </button>
          ))}
        </fieldset>
        <button type="button" class="small" aria-label={`Copy ${title.toLowerCase()}`} onClick={() => copy(copied())}>
          Copy
        </button>
        <button
          type="button"
          class="small"
          aria-label={`Download ${title.toLowerCase()}`}
          onClick={() => download(`${file}.${extension}`, [data.slice()])}
        >
          Download
        </button>
      </div>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
      <pre tabIndex={0} class={style === "Hex" ? "hex" : undefined}>
        {shown.length > 0 ? content : <None>Empty</None>}
      </pre>
      {text === undefined && shown === data && <small>These bytes are not UTF-8.</small>}
      <SchemaNote title={title} data={data} decoded={decoded} file={file} />
      {shown.length > most && (
        <small>
          The first {bytes(most)} of {bytes(shown.length)}.{" "}
          {most < MAX_BYTES ? (
            <button type="button" class="link" onClick={() => setMost(4 * most)}>
              Show more
            </button>
          ) : (
            "Download it to see all."
          )}
        </small>
      )}
    </div>
  );
}

/** The value of a header. Libraries put offsets and times there as binary numbers. */
function HeaderValue({ data }: { data: Uint8Array }): JSX.Element {
  const text = data.length <= 2000 && !isBinary(data, data.length) && visible(toAnyText(data));
  const number = data.length >= 4 && isBinary(data, data.length) && toNumber(data, "Integer");
  return (
    <>
      <code>{text || preview(data, 2001)}</code> {number && <None>= {number}</None>}
    </>
  );
}

/** The key, the value and the headers. `file` begins the names of their downloads. */
export function RecordParts({ row, file }: { row: Decodable; file: string }): JSX.Element {
  const { key, value, headers } = row.record;
  return (
    <>
      {key ? (
        <Bytes title="Key" data={key} decoded={row.decoded?.key} file={`${file}-key`} />
      ) : (
        <p class="muted">The record has no key.</p>
      )}
      {value ? (
        <Bytes title="Value" data={value} decoded={row.decoded?.value} file={file} />
      ) : (
        <p class="muted">The record has no value. In a compacted topic, it deletes its key.</p>
      )}
      <h3>Headers</h3>
      <Table
        label="List of headers"
        rows={[...headers.entries()]}
        keyOf={([index]) => index}
        empty={<p class="muted">None.</p>}
        columns={[
          [
            "Name",
            ([, header]) => (
              <code>
                <Name
                  text={
                    header.rawKey.length > 0 ? preview(header.rawKey, 201) : header.key.replace(/(?<=^.{200}).+/s, "…")
                  }
                />
              </code>
            ),
            "prose",
          ],
          ["Value", ([, header]) => (header.value ? <HeaderValue data={header.value} /> : <None>null</None>), "prose"],
        ]}
      />
    </>
  );
}

function StoredRecord({ topic, row }: { topic: Topic; row: Row }): JSX.Element {
  const { timestampMs = -1n, offset } = row.record;
  const file = `${topic.name}-${row.partition}-${offset}`;
  return (
    <>
      <OutcomeBanner row={row} />
      <p class="facts">
        <span>
          <time title={exactTime(timestampMs)}>{localTime(timestampMs)}</time> · {bytes(sizeOf(row))}
        </span>
        {!topic.internal && <WriteRecord topic={topic} original={row} />}
      </p>
      <RecordParts row={row} file={file} />
    </>
  );
}

/** The frame of the panel beside a list. Closing it removes the parameter `record` from the URL. */
export function Panel({ title, children }: { title: string; children: ComponentChildren }): JSX.Element {
  const panel = useRef<HTMLElement>(null);
  useEffect(() => {
    const opener = document.activeElement;
    panel.current?.focus({ preventScroll: innerWidth > 1100 });
    return () => {
      if (opener instanceof HTMLElement && document.activeElement === document.body) opener.focus();
    };
  }, []);
  const closeOnEscape = (event: KeyboardEvent): void => {
    if (event.key === "Escape" && !(event.target as Element).closest("dialog"))
      location.assign(hrefWith({ record: "" }));
  };
  return (
    <section class="card record" aria-label="Record" tabIndex={-1} ref={panel} onKeyDown={closeOnEscape}>
      <div class="card-head">
        <h2>{title}</h2>
        <a class="button small" href={hrefWith({ record: "" })} aria-label="Close the record">
          <Icon name="close" />
        </a>
      </div>
      <div class="record-body">{children}</div>
    </section>
  );
}

interface PanelProps {
  topic: Topic;
  place: string;
  listed?: Row;
  isoTimes?: boolean;
}

/** The panel with a topic's record. `place` is `PARTITION:OFFSET`. It reads the record itself unless the list has it. */
export function RecordPanel({ topic, place, listed, isoTimes }: PanelProps): JSX.Element {
  const [, partition = "0", offset = "-1"] = /^(\d{1,9}):(\d{1,18})$/.exec(place) ?? [];
  const range = { partition: Number(partition), firstOffset: BigInt(offset), endOffset: BigInt(offset) + 1n };
  const read = useLoad<{ row?: Row; notes: Set<string> }>(place, async ({ signal }, last) => {
    if (last && last.row?.outcome !== RecordOutcome.PENDING) return last;
    const [source, notes] = [{ topic: topic.name, committedOnly: false, isoTimes }, new Set<string>()];
    return { row: (!last && listed) || (await readFirst(source, range, signal, notes)), notes };
  });
  return (
    <Panel title={`Partition ${partition}, offset ${offset}`}>
      {[...(read.value?.notes ?? [])].map((note) => (
        <Banner key={note} tone="warning" state={note} next="" />
      ))}
      <Loaded from={read}>
        {({ row }) =>
          row ? (
            <StoredRecord topic={topic} row={row} />
          ) : (
            <Empty title="This offset has no record.">
              It may be the marker of a transaction, deleted, or not written yet.
            </Empty>
          )
        }
      </Loaded>
    </Panel>
  );
}
