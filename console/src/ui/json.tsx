/** JSON with colours. */
import type { JSX } from "preact";
import { indentJson } from "../text.js";

/** The start of valid JSON, indented. It belongs into a `pre`. */
export function Json({ text }: { text: string }): JSX.Element {
  return (
    <>
      {indentJson(text).map(({ kind, text }, at) =>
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
