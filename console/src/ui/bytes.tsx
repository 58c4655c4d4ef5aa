/** A field for any bytes: as text, as hexadecimal digits, or null. */
import type { JSX } from "preact";
import { useId, useState } from "preact/hooks";
import { asHex, asText, bytesOf, type Draft, typed } from "../draft.js";
import { bytes } from "../format.js";

type Form = "Text" | "Hex" | "Null";

interface BytesProps {
  label: string;
  draft: Draft;
  onChange: (draft: Draft) => void;
  rows?: number;
  /** The name of a header cannot be null. */
  isRequired?: boolean;
}

/** The same bytes in another form. Throws if that would change them. */
function convert(draft: Draft, form: Form): Draft {
  if (form === "Null") return { form };
  const data = bytesOf(draft, "The field") ?? new Uint8Array();
  const converted = form === "Hex" ? asHex(data) : asText(data);
  if (!converted) throw new Error("Text cannot keep these bytes: they are not UTF-8, or mix kinds of line ends.");
  return converted;
}

function placeholderOf(draft: Draft): string {
  if (draft.form === "Kept") return `Sent unchanged: ${bytes(draft.data.length)}`;
  return draft.form === "Null" ? "null" : "empty";
}

/** The field. Typing into a null one makes it text. */
export function BytesField({ label, draft, onChange, rows = 1, isRequired }: BytesProps): JSX.Element {
  const [id, [problem, setProblem]] = [useId(), useState("")];
  const change = (next: () => Draft): void => {
    try {
      onChange(next());
      setProblem("");
    } catch (error) {
      setProblem((error as Error).message);
    }
  };
  const forms: Form[] = isRequired ? ["Text", "Hex"] : ["Text", "Hex", "Null"];
  return (
    <fieldset class="field bytes-field">
      <legend class="unseen">{label}</legend>
      <div class="bytes-head">
        <label for={id}>{label}</label>
        <div class="choice">
          {forms.map((form) => (
            <button
              key={form}
              type="button"
              aria-pressed={form === draft.form}
              disabled={draft.form === "Kept" && form !== "Null"}
              onClick={() => form !== draft.form && change(() => convert(draft, form))}
            >
              {form}
            </button>
          ))}
        </div>
      </div>
      <textarea
        id={id}
        rows={rows}
        spellcheck={false}
        autofocus={rows > 1}
        disabled={draft.form === "Kept"}
        placeholder={placeholderOf(draft)}
        value={"text" in draft ? draft.text : ""}
        onInput={({ currentTarget: { value: text } }) =>
          change(() => ("text" in draft ? { ...draft, text } : typed(text)))
        }
      />
      {problem && (
        <small class="bad" role="status">
          {problem}
        </small>
      )}
    </fieldset>
  );
}
