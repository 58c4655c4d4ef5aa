/** A line chart of the last minutes. */
import type { JSX } from "preact";
import { duration } from "../format.js";

/** The chart is never narrower than this time, in milliseconds. */
const MIN_SPAN_MS = 30_000;

interface ChartProps<T> {
  /** Oldest first. */
  samples: T[];
  /** A value that is not known leaves a gap. */
  lines: [label: string, of: (sample: T) => number | undefined][];
  format: (value: number) => string;
  /** 1024 for bytes, so that the scale has round sizes. */
  base?: number;
}

/** The next round number from `value` on, whose half is round too. */
function roundUp(value: number, base: number): number {
  const unit = base ** Math.floor(Math.log(value) / Math.log(base));
  const power = 10 ** Math.floor(Math.log10(value / unit));
  return ([1, 2, 4, 6, 8, 10].find((step) => step * power * unit >= value) ?? 10) * power * unit;
}

/** The samples with a value, divided at those without one. */
function knownRuns<T>(samples: T[], of: (sample: T) => number | undefined): T[][] {
  const runs: T[][] = [[]];
  for (const sample of samples) {
    if (of(sample) === undefined) runs.push([]);
    else runs.at(-1)?.push(sample);
  }
  return runs.filter((run) => run.length > 0);
}

/** Draws one or two lines. The legend has their newest values. */
export function Chart<T extends { at: number }>({ samples, lines, format, base = 1000 }: ChartProps<T>): JSX.Element {
  const [first, last] = [samples[0], samples.at(-1)];
  const span = Math.max(MIN_SPAN_MS, (last?.at ?? 0) - (first?.at ?? 0));
  const top = roundUp(Math.max(2, ...lines.flatMap(([, of]) => samples.map((sample) => of(sample) ?? 0))), base);
  const x = (sample: T): number => 100 - (100 * ((last?.at ?? 0) - sample.at)) / span;
  const newest = (value?: number): string => (value === undefined ? "unknown" : format(value));
  return (
    <figure class="chart">
      <figcaption>
        {lines.map(([label, of], index) => (
          <span key={label} class={`series-${index}`}>
            {label} <strong>{last ? newest(of(last)) : "…"}</strong>
          </span>
        ))}
      </figcaption>
      <div class="plot" aria-hidden="true">
        <div class="scale">
          {[top, top / 2, 0].map((value) => (
            <span key={value}>{format(value)}</span>
          ))}
        </div>
        <svg viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden="true">
          <path class="grid" d="M0 0H100M0 50H100M0 100H100" />
          {lines.map(([label, of], index) => {
            const y = (sample: T): number => 100 - (100 * (of(sample) ?? 0)) / top;
            const runs = knownRuns(samples, of).map((run) => ({
              line: `M${run.map((sample) => `${x(sample)} ${y(sample)}`).join("L")}h0`,
              left: Math.min(...run.map(x)),
            }));
            return (
              <g key={label} class={`series-${index}`}>
                <path class="area" d={runs.map(({ line, left }) => `${line}V100H${left}Z`).join("")} />
                <path class="line" d={runs.map(({ line }) => line).join("")} />
              </g>
            );
          })}
        </svg>
        <div class="times">
          <span>{duration(span)} ago</span>
          <span>now</span>
        </div>
      </div>
    </figure>
  );
}
