/** Registers a schema. The registry checks it while the user types. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type Schema, SchemaFormat } from "../../gen/schema_pb.js";
import { schemas } from "../api.js";
import { useLoad, useSettled } from "../load.js";
import { FORMATS, schemaText, subjectHref } from "../schema.js";
import { type Closable, Dialog, Field, parsePairs, type Values } from "../ui/form.js";
import { Banner, Name } from "../ui/parts.js";

/** The request that the fields describe. A reference without a version means the latest one. */
function requestOf({ subject = "", format, text, references: lines }: Values) {
  const references = parsePairs(lines, "=").map(([name, target]) => {
    const [, subject = target, version = -1] = /^(.+):(\d{1,9})$/.exec(target) ?? [];
    return { name, subject, version: Number(version) };
  });
  return { subject, schema: { format: Number(format), text, references } };
}

/** The result of the check. */
function Verdict({ values }: { values?: Values }): JSX.Element {
  const settled = useSettled(values, 400);
  const { value, failure } = useLoad(
    JSON.stringify(settled ?? {}),
    async (call) => (settled?.subject && settled.text ? schemas.checkSchema(requestOf(settled), call) : undefined),
    0,
  );
  const problems = value?.problems ?? [];
  return (
    <div class={settled === values ? "check verdict" : "check verdict outdated"} role="status">
      {failure && <Banner tone="bad" state={failure.message} next={failure.advice} />}
      {value && problems.length === 0 && <Banner tone="good" state="The schema is valid and compatible." next="" />}
      {problems.length > 0 && (
        <>
          <strong class="bad">The schema is not compatible.</strong>
          <ul>
            {problems.map((problem) => (
              <li key={problem}>
                <Name text={problem} />
              </li>
            ))}
          </ul>
        </>
      )}
      {value?.warnings.map((warning) => (
        <Banner key={warning} tone="warning" state={`Warning: ${warning}.`} next="" />
      ))}
      {!value && !failure && <small>The registry checks the schema while you type.</small>}
    </div>
  );
}

interface RegisterProps extends Closable {
  /** Absent: the user names the subject. */
  subject?: string;
  /** The schema that the fields have at first. */
  base?: Schema;
  onDone?: () => void;
}

/** The dialog. It opens the version that it has registered. */
export function RegisterDialog({ subject, base, onDone, close }: RegisterProps): JSX.Element {
  const [first] = useState(() => ({
    format: `${base?.format || SchemaFormat.AVRO}`,
    text: base && schemaText(base),
    references: base?.references.map((one) => `${one.name}=${one.subject}:${one.version}`).join("\n"),
  }));
  const [values, setValues] = useState<Values>();
  const named = (fields: Values): Values => ({ ...fields, subject: subject ?? fields.subject?.trim() });
  const register = async (final: Values): Promise<string> => {
    const request = requestOf(named(final));
    const { version, isNew, warnings } = await schemas.registerSchema(request);
    onDone?.();
    location.assign(subjectHref(request.subject, version?.version));
    const what = `version ${version?.version} of ${request.subject}`;
    const outcome = isNew ? `Registered ${what}.` : `The schema is already ${what}.`;
    return [outcome, ...warnings.map((warning) => `Warning: ${warning}.`)].join(" ");
  };
  return (
    <Dialog
      title={subject ? `New version of ${subject}` : "Register a schema"}
      submit="Register"
      onChange={(fields) => setValues(named(fields))}
      onSubmit={register}
      close={close}
    >
      <div class="columns">
        {!subject && (
          <Field label="Subject" hint="Usually TOPIC-value or TOPIC-key.">
            <input name="subject" required autocomplete="off" autocapitalize="none" />
          </Field>
        )}
        <Field label="Format">
          <select name="format" value={values?.format ?? first.format}>
            {[...FORMATS].map(([format, name]) => (
              <option key={format} value={format}>
                {name}
              </option>
            ))}
          </select>
        </Field>
      </div>
      <Field label="Schema">
        <textarea name="text" rows={12} required spellcheck={false} defaultValue={first.text} />
      </Field>
      <Field label="References" hint="One name=subject or name=subject:version in each line.">
        <textarea
          name="references"
          rows={base?.references.length || 1}
          spellcheck={false}
          defaultValue={first.references}
        />
      </Field>
      <Verdict values={values} />
    </Dialog>
  );
}
