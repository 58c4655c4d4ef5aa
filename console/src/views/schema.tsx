/** The text of a schema, and the difference between two schemas. */
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import type { Schema } from "../../gen/schema_pb.js";
import { difference } from "../diff.js";
import { plural } from "../format.js";
import { formatName, schemaText, subjectHref } from "../schema.js";
import { isJson, visible } from "../text.js";
import { Json } from "../ui/json.js";
import { Empty, Name } from "../ui/parts.js";

/** A longer text has no colours, because they need many elements. */
const MAX_COLOURED = 100_000;
/** The most lines of a difference that are shown. */
const MAX_LINES = 5000;

function Text({ text }: { text: string }): JSX.Element {
  const content = useMemo(
    () => (text.length <= MAX_COLOURED && isJson(text) ? <Json text={text} /> : visible(schemaText({ text }), true)),
    [text],
  );
  return <pre>{content}</pre>;
}

/** The parts of a schema that clients define, with their titles. */
function extrasOf({ metadata, ruleSet }: Schema): [title: string, text: string][] {
  return Object.entries({ Metadata: metadata, Rules: ruleSet }).filter(([, text]) => text);
}

/** A schema with its references, metadata and rules. */
export function SchemaBody({ schema }: { schema: Schema }): JSX.Element {
  return (
    <>
      {schema.references.map(({ name, subject, version }) => (
        <p key={name} class="sentence">
          Uses{" "}
          <code>
            <Name text={name} />
          </code>{" "}
          from{" "}
          <a href={subjectHref(subject, version)}>
            <Name text={subject} />, version {version}
          </a>
        </p>
      ))}
      <Text text={schema.text} />
      {extrasOf(schema).map(([title, text]) => (
        <div key={title}>
          <h3>{title}</h3>
          <Text text={text} />
        </div>
      ))}
    </>
  );
}

/** All parts of a schema as one text. */
function comparedText(schema: Schema): string {
  return [
    `Format: ${formatName(schema.format)}`,
    ...schema.references.map(({ name, subject, version }) => `Uses ${name} from ${subject}, version ${version}`),
    schemaText(schema),
    ...extrasOf(schema).map(([title, text]) => `${title}: ${schemaText({ text })}`),
  ].join("\n");
}

/** The lines that lead from the `old` schema to the `next` one. */
export function Difference({ old, next }: { old: Schema; next: Schema }): JSX.Element {
  const lines = useMemo(() => difference(comparedText(old), comparedText(next)), [old, next]);
  if (lines.length === 0) return <Empty title="The two versions have the same schema." />;
  return (
    <pre class="difference">
      {lines.slice(0, MAX_LINES).map(({ kind, text }, at) => {
        const shown = visible(text, true);
        if (kind === "added") return <ins key={at}>+ {shown}</ins>;
        if (kind === "removed") return <del key={at}>- {shown}</del>;
        return <span key={at} class={kind === "gap" ? "muted" : undefined}>{`  ${shown}`}</span>;
      })}
      {lines.length > MAX_LINES && <span class="muted">… and {plural(lines.length - MAX_LINES, "more line")}</span>}
    </pre>
  );
}
