/** Writes a record, or sends an existing one again. */
import type { JSX } from "preact";
import { AccessOperation } from "../../gen/access_pb.js";
import type { Topic } from "../../gen/admin_pb.js";
import type { Record as StoredRecord } from "../../gen/common_pb.js";
import { producer } from "../api.js";
import { bytes, plural } from "../format.js";
import { onTopic } from "../rights.js";
import { toAnyText, toBytes, toText } from "../text.js";
import { Action, type Closable, Dialog, Field, parsePairs, type Values } from "../ui/form.js";

/** A larger value is sent again as it is. */
const MAX_EDITED_BYTES = 100_000;

/** The text for a field. `undefined` if editing could damage the bytes. */
function editable(data: Uint8Array = new Uint8Array()): string | undefined {
  const text = data.length <= MAX_EDITED_BYTES ? toText(data) : undefined;
  // A text area changes line ends.
  return text?.includes("\r") ? undefined : text;
}

interface WriteProps {
  topic: Topic;
  /** The record to send again. */
  original?: StoredRecord;
}

function WriteDialog({ topic, original, close }: Closable & WriteProps): JSX.Element {
  const key = editable(original?.key)?.includes("\n") ? undefined : editable(original?.key);
  const value = editable(original?.value);
  const lines = original?.headers.map((header) => `${header.key}: ${toAnyText(header.value ?? new Uint8Array())}`);
  const headers = editable(toBytes(lines?.join("\n") ?? ""));
  const send = async (typed: Values): Promise<string> => {
    // What the user has not changed keeps its bytes. A field that is switched off has no value.
    const stays = (now: string | undefined, before: string | undefined): boolean => !!original && now === before;
    const typedHeaders = () =>
      parsePairs(typed.headers, ":").map(([name, text]) => ({ key: name, value: toBytes(text) }));
    const record = {
      key: stays(typed.key, key) ? original?.key : typed.key ? toBytes(typed.key) : undefined,
      value: stays(typed.value, value) ? original?.value : toBytes(typed.value ?? ""),
      headers: stays(typed.headers, headers) ? original?.headers : typedHeaders(),
    };
    const partition = typed.partition ? Number(typed.partition) : undefined;
    const { positions } = await producer.produce({
      topic: topic.name,
      partition,
      payload: { case: "records", value: { records: [record] } },
    });
    return `Written to partition ${positions[0]?.partition} at offset ${positions[0]?.offset}.`;
  };
  const input = (text: string | undefined, data?: Uint8Array) =>
    text === undefined
      ? { disabled: true, placeholder: `Sent unchanged${data ? `: ${bytes(data.length)}` : ""}` }
      : { defaultValue: text };
  return (
    <Dialog
      title={original ? "Send the record again" : `Write to ${topic.name}`}
      submit="Write"
      onSubmit={send}
      close={close}
    >
      <Field label="Value">
        <textarea
          name="value"
          rows={7}
          placeholder='{"hello": "world"}'
          spellcheck={false}
          {...input(value, original?.value)}
        />
      </Field>
      <div class="columns">
        <Field label="Key" hint="Records with the same key stay in order.">
          <input name="key" placeholder="None" autocomplete="off" {...input(key, original?.key)} />
        </Field>
        <Field label="Partition" hint={`The topic has ${plural(topic.partitions.length, "partition")}.`}>
          <input name="partition" type="number" min={0} max={topic.partitions.length - 1} placeholder="By the key" />
        </Field>
      </div>
      <Field label="Headers" hint="One name: value in each line.">
        <textarea name="headers" rows={2} spellcheck={false} {...input(headers)} />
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
