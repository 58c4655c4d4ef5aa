/** One record in full. */
import type { JSX } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { Topic } from "../../gen/admin_pb.js";
import { sizeOf } from "../browse.js";
import { bytes, exactTime, localTime } from "../format.js";
import { useLoad } from "../load.js";
import { type Row, readOne } from "../reader.js";
import { hrefWith } from "../route.js";
import { hexDump, indentJson, isJson, preview, toAnyText, toText, visible } from "../text.js";
import { Icon } from "../ui/icon.js";
import { Empty, Loaded, Name, None } from "../ui/parts.js";
import { Table } from "../ui/table.js";
import { toast } from "../ui/toast.js";
import { WriteRecord } from "./write.js";

/** This many bytes are shown at first. */
const FIRST_BYTES = 16_384;
/** No more than this many are ever shown. The rest needs the download. */
const MAX_BYTES = 262_144;

type Style = "JSON" | "Text" | "Hex";

function download(name: string, data: Uint8Array): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([data.slice()], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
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
  if (style === "Text") return <>{visible(toAnyText(data, most), true)}</>;
  return (
    <>
      {indentJson(toAnyText(data, most)).map(({ kind, text }, at) =>
        kind ? (
          <span key={at} class={`json-${kind}`}>
            {text}
          </span>
        ) : (
          text
        ),
      )}
    </>
  );
}

/** A key or a value as JSON, text or hexadecimal digits. */
function Bytes({ title, data, file }: { title: string; data: Uint8Array; file: string }): JSX.Element {
  const text = useMemo(() => toText(data), [data]);
  const styles = useMemo(
    (): Style[] => (text === undefined ? ["Hex", "Text"] : isJson(text) ? ["JSON", "Text", "Hex"] : ["Text", "Hex"]),
    [text],
  );
  const [style, setStyle] = useState(styles[0] ?? "Hex");
  const [most, setMost] = useState(FIRST_BYTES);
  const content = useMemo(() => <Content data={data} style={style} most={most} />, [data, style, most]);
  const copied = (): string => text ?? Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join("");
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
          onClick={() => download(`${file}.${{ JSON: "json", Text: "txt", Hex: "bin" }[styles[0] ?? "Hex"]}`, data)}
        >
          Download
        </button>
      </div>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
      <pre tabIndex={0} class={style === "Hex" ? "hex" : undefined}>
        {data.length > 0 ? content : <None>Empty</None>}
      </pre>
      {text === undefined && <small>These bytes are not UTF-8.</small>}
      {data.length > most && (
        <small>
          The first {bytes(most)} of {bytes(data.length)}.{" "}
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

function Parts({ topic, row }: { topic: Topic; row: Row }): JSX.Element {
  const { key, value, headers, timestampMs = -1n, offset } = row.record;
  const file = `${topic.name}-${row.partition}-${offset}`;
  return (
    <>
      <p class="facts">
        <span>
          <time title={exactTime(timestampMs)}>{localTime(timestampMs)}</time> · {bytes(sizeOf(row))}
        </span>
        {!topic.internal && <WriteRecord topic={topic} original={row.record} />}
      </p>
      {key ? <Bytes title="Key" data={key} file={`${file}-key`} /> : <p class="muted">The record has no key.</p>}
      {value ? (
        <Bytes title="Value" data={value} file={file} />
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
                <Name text={header.key.slice(0, 200)} />
              </code>
            ),
            "prose",
          ],
          [
            "Value",
            ([, header]) => (header.value ? <code>{preview(header.value, 2000)}</code> : <None>null</None>),
            "prose",
          ],
        ]}
      />
    </>
  );
}

/** The panel beside the list. `place` is `PARTITION:OFFSET`. It reads the record itself unless the list has it. */
export function RecordPanel({ topic, place, listed }: { topic: Topic; place: string; listed?: Row }): JSX.Element {
  const [, partition = "0", offset = "-1"] = /^(\d{1,9}):(\d{1,18})$/.exec(place) ?? [];
  const read = useLoad(
    place,
    async ({ signal }) => ({ row: listed ?? (await readOne(topic.name, Number(partition), BigInt(offset), signal)) }),
    0,
  );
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
        <h2>
          Partition {partition}, offset {offset}
        </h2>
        <a class="button small" href={hrefWith({ record: "" })} aria-label="Close the record">
          <Icon name="close" />
        </a>
      </div>
      <div class="record-body">
        <Loaded from={read}>
          {({ row }) =>
            row ? (
              <Parts topic={topic} row={row} />
            ) : (
              <Empty title="This offset has no record.">Compaction may have removed it.</Empty>
            )
          }
        </Loaded>
      </div>
    </section>
  );
}
