/** Tables, with a search field and pages. */
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { count } from "../format.js";
import { useSettled } from "../load.js";
import { hrefWith, setParams } from "../route.js";
import { Icon } from "./icon.js";

/** A table that has all its rows shows this many at first. */
const FIRST_ROWS = 100;

/** One column: its heading, its cell for a row, and classes such as `number` or `wide-only`. */
export type Column<T> = [heading: string, cell: (row: T) => ComponentChildren, classes?: string];

interface TableProps<T> {
  label: string;
  rows: readonly T[];
  columns: Column<T>[];
  keyOf: (row: T) => string | number;
  /** Shown in place of a table without rows. */
  empty?: ComponentChildren;
  classOf?: (row: T) => string | undefined;
  firstRows?: number;
}

/** A table that scrolls sideways if it must. */
export function Table<T>({
  label,
  rows,
  columns,
  keyOf,
  empty,
  classOf,
  firstRows = FIRST_ROWS,
}: TableProps<T>): JSX.Element {
  const [shown, setShown] = useState(firstRows);
  if (rows.length === 0) return <>{empty}</>;
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
      <section class="table" aria-label={label} tabIndex={0}>
        <table>
          <thead>
            <tr>
              {columns.map(([heading, , classes]) => (
                <th key={heading} scope="col" class={classes}>
                  {heading}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.slice(0, shown).map((row) => (
              <tr key={keyOf(row)} class={classOf?.(row)}>
                {columns.map(([heading, cell, classes]) => (
                  <td key={heading} class={classes}>
                    {cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </section>
      {rows.length > shown && (
        <div class="table-foot">
          <span>
            {count(shown)} of {count(rows.length)}
          </span>
          <button type="button" onClick={() => setShown(2 * shown)}>
            Show more
          </button>
        </div>
      )}
    </>
  );
}

interface SearchProps {
  label: string;
  /** The parameter `q` of the URL. */
  value: string;
  placeholder?: string;
  takesFocus?: boolean;
}

/** A search field. It changes the URL while the user types. The key `/` jumps to it. */
export function Search({ label, value, placeholder = label, takesFocus }: SearchProps): JSX.Element {
  const [typed, setTyped] = useState(value);
  const settled = useSettled(typed);
  const [input, sent] = [useRef<HTMLInputElement>(null), useRef(value)];
  useEffect(() => {
    if (settled !== sent.current) setParams({ q: settled, after: "", record: "" });
    sent.current = settled;
  }, [settled, sent]);
  useEffect(() => {
    if (value !== sent.current) setTyped(value);
    sent.current = value;
  }, [value, sent]);
  useEffect(() => {
    // On a phone, the keyboard would cover the list.
    if (takesFocus && !matchMedia("(pointer: coarse)").matches) input.current?.focus();
  }, [takesFocus, input]);
  return (
    <label class="search">
      <Icon name="search" />
      <input
        ref={input}
        type="search"
        aria-label={label}
        aria-keyshortcuts="/"
        placeholder={placeholder}
        value={typed}
        onInput={(event) => setTyped(event.currentTarget.value)}
      />
    </label>
  );
}

/** Links to the pages of a list that the broker cuts. `after` is the token of the current page. */
export function Pages({ after, next }: { after: string; next: string }): JSX.Element {
  // The token of the page before each page that was seen.
  const previous = useRef(new Map<string, string>()).current;
  if (next) previous.set(next, after);
  if (!after && !next) return <span hidden />;
  return (
    <nav class="table-foot" aria-label="Pages">
      {after && (
        <a class="button" href={hrefWith({ after: "" })}>
          First page
        </a>
      )}
      {previous.has(after) && (
        <a class="button" href={hrefWith({ after: previous.get(after) })}>
          Previous
        </a>
      )}
      {next && (
        <a class="button" href={hrefWith({ after: next })}>
          Next
        </a>
      )}
    </nav>
  );
}
