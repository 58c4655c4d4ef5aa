/** The difference between two texts, line by line. */

/** Texts that differ in more lines count as completely different. This limits the time of a comparison. */
const MAX_CHANGES = 2000;
/** This many equal lines are shown before and after a change. */
const CONTEXT = 4;

/** One line of a difference. A `gap` stands for equal lines that are left out. */
export interface Line {
  kind: "same" | "added" | "removed" | "gap";
  text: string;
}

/** A list of changes that reaches line `at` of the old text. `from` is the line at which its last change ends. */
interface Path {
  at: number;
  from: number;
  change?: Line;
  before?: Path;
}

function linesOf(end: Path, old: string[]): Line[] {
  const steps: Line[][] = [];
  for (let path: Path | undefined = end; path; path = path.before) {
    steps.push(old.slice(path.from, path.at).map((text) => ({ kind: "same", text })));
    if (path.change) steps.push([path.change]);
  }
  return steps.reverse().flat();
}

/** All lines of both texts, with the fewest changes. This is the algorithm of Myers. */
function compare(old: string[], next: string[]): Line[] {
  // The longest path for each number of removed minus added lines.
  const paths = new Map<number, Path>();
  for (let changes = 0; changes <= MAX_CHANGES; changes++) {
    for (let shift = -changes; shift <= changes; shift += 2) {
      const [left, right] = [paths.get(shift - 1), paths.get(shift + 1)];
      const removes = left && (!right || left.at >= right.at);
      const from = removes ? left.at + 1 : (right?.at ?? 0);
      const text = removes ? old[from - 1] : next[from - shift - 1];
      if (changes > 0 && (text === undefined || !(left || right))) continue;
      const change: Line | undefined = text === undefined ? text : { kind: removes ? "removed" : "added", text };
      const path: Path = { at: from, from, change, before: removes ? left : right };
      while (path.at < old.length && old[path.at] === next[path.at - shift]) path.at++;
      if (path.at === old.length && path.at - shift === next.length) return linesOf(path, old);
      paths.set(shift, path);
    }
  }
  const all = (kind: Line["kind"], lines: string[]): Line[] => lines.map((text) => ({ kind, text }));
  return [...all("removed", old), ...all("added", next)];
}

/** The changed lines with some lines around them. Empty if the texts are equal. */
export function difference(old: string, next: string): Line[] {
  if (old === next) return [];
  const lines = compare(old.split("\n"), next.split("\n"));
  const isShown = (at: number): boolean =>
    lines.slice(Math.max(0, at - CONTEXT), at + CONTEXT + 1).some(({ kind }) => kind !== "same");
  return lines.flatMap((line, at): Line[] => {
    if (isShown(at)) return [line];
    return at === 0 || isShown(at - 1) ? [{ kind: "gap", text: "…" }] : [];
  });
}
