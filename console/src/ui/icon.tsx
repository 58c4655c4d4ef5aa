/** Small line drawings. Each stands beside a word, so screen readers skip them. */
import type { JSX } from "preact";

const PATHS = {
  overview: "M3 12h4l3-8 4 16 3-8h4",
  topics: "M4 6h16M4 12h16M4 18h10",
  groups:
    "M9 11a3.5 3.5 0 1 0 0-7 3.5 3.5 0 0 0 0 7M2.5 20a6.5 6.5 0 0 1 13 0M16 4.3a3.5 3.5 0 0 1 0 6.4M18.5 14.5a6.5 6.5 0 0 1 3 5.5",
  queues: "M3 13h5l1.5 3h5l1.5-3h5M3 13v7h18v-7l-3-8H6z",
  schemas: "M9 4C6 4 7 8 6.5 10S4 12 4 12s2 0 2.5 2S6 20 9 20M15 4c3 0 2 4 2.5 6s2.5 2 2.5 2-2 0-2.5 2 .5 6-2.5 6",
  brokers: "M4 4h16v6H4zM4 14h16v6H4zM8 7h.01M8 17h.01",
  transactions: "M4 8h15l-4-4M20 16H5l4 4",
  mirrors: "M9 9h11v11H9zM15 5V4H4v11h1",
  access: "M6 11h12v9H6zM8.5 11V8a3.5 3.5 0 0 1 7 0v3",
  good: "M12 21a9 9 0 1 0 0-18 9 9 0 0 0 0 18M8 12.5l3 3 5-6",
  warning: "M12 4 2.5 20h19zM12 10v4.5M12 17.3v.01",
  bad: "M12 21a9 9 0 1 0 0-18 9 9 0 0 0 0 18M9 9l6 6M15 9l-6 6",
  neutral: "M12 21a9 9 0 1 0 0-18 9 9 0 0 0 0 18M12 11v5M12 8v.01",
  search: "M11 18a7 7 0 1 0 0-14 7 7 0 0 0 0 14M20 20l-4-4",
  close: "M6 6l12 12M18 6 6 18",
  theme: "M20 14.5A8.5 8.5 0 0 1 9.5 4 8.5 8.5 0 1 0 20 14.5",
  pause: "M9 5v14M15 5v14",
  play: "M7 5v14l12-7z",
};

/** The name of an icon. */
export type IconName = keyof typeof PATHS;

/** An icon in the colour of the text. */
export function Icon({ name }: { name: IconName }): JSX.Element {
  return (
    <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
