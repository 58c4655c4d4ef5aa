/** Downloads all records of a search, or sends them to another topic. Each dialog first counts them. */
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { admin, type Failure, PartlyFailed, toFailure } from "../api.js";
import { sizeOf } from "../browse.js";
import { type Collected, collect, copyTo, download, jsonLine } from "../export.js";
import { bytes, count, plural, sum } from "../format.js";
import { isCommitted, NO_REGISTRY, type Row, type Source, type Start } from "../reader.js";
import { type Closable, Dialog, Field, Opener, Tick, type Values } from "../ui/form.js";
import { Banner, Bar, Failed, FailedItems } from "../ui/parts.js";
import { toast } from "../ui/toast.js";

interface SearchProps {
  source: Source;
  start: Start;
}

interface ResultsDialogProps extends SearchProps, Closable {
  title: string;
  submit: string;
  /** Gets the counted records, and a signal that aborts when the dialog closes. */
  onSubmit: (rows: Row[], values: Values, signal: AbortSignal) => Promise<string>;
  children: ComponentChildren;
}

function ResultsDialog({ source, start, onSubmit, children, ...dialog }: ResultsDialogProps): JSX.Element {
  const [found, setFound] = useState<Collected>({ rows: [], share: 0, isComplete: false, notes: [] });
  const [failure, setFailure] = useState<Failure>();
  const [values, setValues] = useState<Values>({});
  const open = useRef(new AbortController()).current;
  // The search cannot change while the dialog is open.
  useEffect(() => {
    const run = async (): Promise<void> => {
      for await (const step of collect(source, start, open.signal)) setFound(step);
    };
    run().catch((error: unknown) => setFailure(toFailure(error)));
    return () => open.abort();
  }, []);
  const committed = found.rows.filter(isCommitted);
  const [rows, others] = [values.uncommitted ? found.rows : committed, found.rows.length - committed.length];
  return (
    <Dialog
      {...dialog}
      isBlocked={!found.isComplete || rows.length === 0}
      onChange={setValues}
      onSubmit={(final) => onSubmit(rows, final, open.signal)}
    >
      {failure ? (
        <Failed failure={failure} />
      ) : (
        <p class="with-bar" role="status">
          {!found.isComplete && <Bar share={found.share} label="Searched" />}
          {found.isComplete ? "The search has" : "Found so far:"} {plural(rows.length, "record")},{" "}
          {bytes(sum(rows, sizeOf))}.
        </p>
      )}
      {found.notes.slice(0, 3).map((note) => (
        <Banner
          key={note}
          tone="warning"
          state={note}
          next={note === NO_REGISTRY ? "Matches in their JSON are missing." : "Those records are missing."}
        />
      ))}
      <FailedItems items={found.notes.slice(3)} />
      {others > 0 && (
        <Tick name="uncommitted" label={`Add ${plural(others, "record")} of aborted or open transactions`} />
      )}
      {children}
    </Dialog>
  );
}

function DownloadDialog(props: SearchProps & Closable): JSX.Element {
  const { topic } = props.source;
  const save = async (rows: Row[]): Promise<string> => {
    download(
      `${topic}.jsonl`,
      rows.map((row) => jsonLine(topic, row)),
    );
    return `Downloaded ${plural(rows.length, "record")}.`;
  };
  return (
    <ResultsDialog {...props} title="Download the records" submit="Download" onSubmit={save}>
      <p>
        Each line is a record in JSON. <code>thalweg produce --input json</code> can write them again.
      </p>
    </ResultsDialog>
  );
}

function CopyDialog(props: SearchProps & Closable): JSX.Element {
  // By topic, so that another attempt goes on behind them.
  const written = useRef(new Map<string, Set<Row>>()).current;
  const [progress, setProgress] = useState(0);
  const copy = async (rows: Row[], { topic = "", partitions, times }: Values, signal: AbortSignal): Promise<string> => {
    const target = { topic: topic.trim(), keepsPartitions: !!partitions, keepsTimes: !!times };
    const existing = (await admin.describeTopics({ names: [target.topic] })).results[0]?.topic?.partitions.length ?? 0;
    const beyond = rows.find((row) => target.keepsPartitions && row.partition >= existing);
    if (beyond) throw new Error(`${target.topic} has no partition ${beyond.partition}.`);
    const done = written.get(target.topic) ?? new Set();
    written.set(target.topic, done);
    const onWritten = (some: Row[]): void => {
      for (const row of some) done.add(row);
      setProgress(done.size);
    };
    await copyTo(
      target,
      rows.filter((row) => !done.has(row)),
      onWritten,
      signal,
    ).catch((error: unknown) => {
      const state = `${count(done.size)} of ${plural(rows.length, "record")} are acknowledged.`;
      if (signal.aborted) toast(`Stopped. ${state}`);
      const { message, items = [] } = toFailure(error);
      throw new PartlyFailed(
        `${message} ${state} Send tries the rest again, and can then repeat some of this write.`,
        items,
      );
    });
    return `Sent ${plural(rows.length, "record")} to ${target.topic}.`;
  };
  return (
    <ResultsDialog {...props} title="Send the records to a topic" submit="Send" onSubmit={copy}>
      <Field label="Topic" hint="Keys, values and headers keep their bytes.">
        <input name="topic" required autocomplete="off" autocapitalize="none" />
      </Field>
      <Tick name="partitions" label="Keep the partitions. Otherwise each key chooses one" />
      <Tick name="times" label="Keep the times. Retention may then delete them soon" />
      {progress > 0 && <p>{plural(progress, "record")} sent.</p>}
    </ResultsDialog>
  );
}

/** The buttons that open the dialogs. */
export function Results(props: SearchProps): JSX.Element {
  return (
    <>
      <Opener label="Download all" kind="small" dialog={(close) => <DownloadDialog {...props} close={close} />} />
      <Opener label="Send all to…" kind="small" dialog={(close) => <CopyDialog {...props} close={close} />} />
    </>
  );
}
