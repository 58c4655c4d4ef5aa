/** Writes a record, or sends an existing one again. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { AccessOperation } from "../../gen/access_pb.js";
import type { Topic } from "../../gen/admin_pb.js";
import type { DecodedData } from "../../gen/schema_pb.js";
import { producer } from "../api.js";
import { writeOptions } from "../delay.js";
import { type HeaderDraft, hasBytes, recordDraft, recordOf, typed } from "../draft.js";
import { plural } from "../format.js";
import { isCommitted, type Row } from "../reader.js";
import { onTopic } from "../rights.js";
import { PARTS, type Part, useTypedParts } from "../schema.js";
import { toBytes } from "../text.js";
import { BytesField } from "../ui/bytes.js";
import { Action, type Closable, Dialog, Field, parsePairs, Tick, type Values } from "../ui/form.js";
import { Icon } from "../ui/icon.js";
import { Banner } from "../ui/parts.js";
import { type Encoding, EncodingFields, encode } from "./encode.js";

/** Further headers are sent unchanged, and have no rows. */
const MAX_HEADER_ROWS = 100;

interface WriteProps {
  topic: Topic;
  /** The record to send again. */
  original?: Row;
}

function HeaderRows({
  headers,
  onChange,
}: {
  headers: HeaderDraft[];
  onChange: (headers: HeaderDraft[]) => void;
}): JSX.Element {
  const add = (): void =>
    onChange([...headers, { id: (headers.at(-1)?.id ?? 0) + 1, name: typed(""), value: typed("") }]);
  return (
    <>
      {headers.slice(0, MAX_HEADER_ROWS).map((header, index) => (
        <div key={header.id} class="header-row">
          <BytesField
            label={`Header ${index + 1}`}
            isRequired
            draft={header.name}
            onChange={(name) => onChange(headers.with(index, { ...header, name }))}
          />
          <BytesField
            label={`Content ${index + 1}`}
            draft={header.value}
            onChange={(value) => onChange(headers.with(index, { ...header, value }))}
          />
          <button
            type="button"
            class="small"
            aria-label={`Remove header ${index + 1}`}
            onClick={() => onChange(headers.toSpliced(index, 1))}
          >
            <Icon name="close" />
          </button>
        </div>
      ))}
      {headers.length > MAX_HEADER_ROWS && (
        <small>It also keeps {plural(headers.length - MAX_HEADER_ROWS, "further header")}.</small>
      )}
      {headers.length < MAX_HEADER_ROWS && (
        <div>
          <button type="button" class="small" onClick={add}>
            Add a header
          </button>
        </div>
      )}
    </>
  );
}

function WriteDialog({ topic, original, close }: Closable & WriteProps): JSX.Element {
  const [first] = useState(() => recordDraft(original?.record));
  const [draft, setDraft] = useState(first);
  const [chosen, setChosen] = useState<Partial<Record<Part, Encoding>>>({});
  const typedParts = useTypedParts(topic.name);
  // A record that is sent again keeps its bytes, unless the user chooses a schema.
  const encodingOf = (part: Part): Encoding =>
    chosen[part] ?? (!original && typedParts.includes(part) ? "usual" : "none");
  const originOf = (part: Part): DecodedData | undefined => {
    const decoded = original?.decoded?.[part];
    return decoded?.json ? decoded : undefined;
  };
  const isKeyUnchanged = ({ record }: Row): boolean =>
    hasBytes(draft.key, encodingOf("key") === "none" ? record.key : toBytes(originOf("key")?.json ?? ""));
  // A copy with another key belongs in that key's partition.
  const keepsKey = !original || isKeyUnchanged(original);
  const choose = (part: Part, encoding: Encoding): void => {
    const json = originOf(part)?.json;
    const isJsonWanted = encoding !== "none";
    if (json && isJsonWanted && draft[part] === first[part]) setDraft({ ...draft, [part]: typed(json) });
    if (json && !isJsonWanted) setDraft({ ...draft, [part]: first[part] });
    setChosen({ ...chosen, [part]: encoding });
  };
  const send = async (values: Values): Promise<string> => {
    const [options, record] = [writeOptions(values, topic.partitions.length), recordOf(draft)];
    for (const part of PARTS.filter((one) => encodingOf(one) !== "none")) {
      record[part] = await encode(part, record[part], values, originOf(part));
      // Confluent's serializers can name the schema in this header. It would contradict the new bytes.
      record.headers = record.headers.filter(({ key }) => key !== `__${part}_schema_id`);
    }
    const added = parsePairs(values.more, ":").map(([key, text]) => ({ key, value: toBytes(text) }));
    const { positions, delayIds } = await producer.produce({
      topic: topic.name,
      ...options,
      payload: { case: "records", value: { records: [{ ...record, headers: [...record.headers, ...added] }] } },
    });
    if (delayIds[0]) return `The record waits for partition ${positions[0]?.partition}, with the id ${delayIds[0]}.`;
    if (positions[0]?.repeat) return `Not written: offset ${positions[0].offset} has the same message id.`;
    return `Written to partition ${positions[0]?.partition} at offset ${positions[0]?.offset}.`;
  };
  return (
    <Dialog
      title={original ? "Send the record again" : `Write to ${topic.name}`}
      submit="Write"
      onSubmit={send}
      close={close}
    >
      {original && !isCommitted(original) && (
        <Banner tone="warning" state="This record is not committed." next="All readers will get its copy." />
      )}
      <BytesField label="Value" rows={6} draft={draft.value} onChange={(value) => setDraft({ ...draft, value })} />
      <div class="columns">
        <BytesField label="Key" draft={draft.key} onChange={(key) => setDraft({ ...draft, key })} />
        <Field label="Partition" hint={`The topic has ${plural(topic.partitions.length, "partition")}.`}>
          <input
            key={keepsKey}
            name="partition"
            type="number"
            min={0}
            max={topic.partitions.length - 1}
            placeholder="By the key"
            defaultValue={keepsKey ? original?.partition : undefined}
          />
        </Field>
      </div>
      <details open={typedParts.length > 0}>
        <summary>Schemas</summary>
        {PARTS.map((part) => (
          <EncodingFields
            key={part}
            part={part}
            usual={typedParts.includes(part) ? `${topic.name}-${part}` : undefined}
            origin={originOf(part)}
            encoding={encodingOf(part)}
            onChange={(encoding) => choose(part, encoding)}
          />
        ))}
      </details>
      <details>
        <summary>Delay or condition</summary>
        <div class="columns">
          <Field label="Delay" hint="Such as 30s, 10m or 7d. At most 366d.">
            <input name="delay" placeholder="None" autocomplete="off" autocapitalize="none" />
          </Field>
          <Field label="Id" hint="The delayed record can be cancelled by it.">
            <input name="delayId" placeholder="Chosen by the broker" autocomplete="off" autocapitalize="none" />
          </Field>
          <Field label="Expected offset" hint="Writes only if the partition ends there. Not with a delay.">
            <input name="expected" placeholder="Any" inputMode="numeric" autocomplete="off" />
          </Field>
        </div>
        <Tick name="replace" label="Replace the waiting record" />
      </details>
      <HeaderRows headers={draft.headers} onChange={(headers) => setDraft({ ...draft, headers })} />
      <Field
        label="Or paste more headers"
        hint={`One name: text in each line.${original ? " The copy gets the present time." : ""}`}
      >
        <textarea name="more" rows={1} spellcheck={false} />
      </Field>
    </Dialog>
  );
}

/** The button that opens the dialog. */
export function WriteRecord({ topic, original }: WriteProps): JSX.Element {
  return (
    <Action
      label={original ? "Send again" : "Write record"}
      kind={original ? "small" : "primary"}
      needs={onTopic(AccessOperation.WRITE, topic.name)}
      dialog={(close) => <WriteDialog topic={topic} original={original} close={close} />}
    />
  );
}
