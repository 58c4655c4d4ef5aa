/** The small parts that all views share. */
import type { ComponentChildren, JSX } from "preact";
import { useEffect } from "preact/hooks";
import type { Failure } from "../api.js";
import { ago, exactTime, fullSentence } from "../format.js";
import type { Finding, Tone } from "../health.js";
import type { Loading } from "../load.js";
import { visible } from "../text.js";
import { Icon } from "./icon.js";

interface WithChildren {
  children?: ComponentChildren;
}

interface PageProps extends WithChildren {
  title: string;
  /** The list that the view belongs to. */
  parent?: { title: string; href: string };
  actions?: ComponentChildren;
}

/** A view with its heading. */
export function Page({ title, parent, actions, children }: PageProps): JSX.Element {
  useEffect(() => {
    document.title = `${visible(title)} · Thalweg`;
  }, [title]);
  return (
    <>
      <div class="page-head">
        <div>
          {parent && (
            <a class="parent" href={parent.href}>
              {parent.title}
            </a>
          )}
          <h1>
            <Name text={title} />
          </h1>
        </div>
        <div class="actions">{actions}</div>
      </div>
      {children}
    </>
  );
}

/** A box with a heading. */
export function Card({
  title,
  actions,
  children,
}: WithChildren & { title: string; actions?: ComponentChildren }): JSX.Element {
  return (
    <section class="card">
      <div class="card-head">
        <h2>{title}</h2>
        {actions}
      </div>
      {children}
    </section>
  );
}

/** Text that a user or a client has chosen. */
export function Name({ text }: { text: string }): JSX.Element {
  return <bdi>{visible(text)}</bdi>;
}

/** A state in words, with a colour. */
export function Badge({ tone, children }: WithChildren & { tone: Tone }): JSX.Element {
  return <span class={`badge ${tone}`}>{children}</span>;
}

/** A finding and what to do about it. */
export function Banner({ tone, state, next }: Finding): JSX.Element {
  return (
    <div class={`banner ${tone}`}>
      <Icon name={tone} />
      <p>
        <strong>
          <Name text={state} />
        </strong>{" "}
        <span>
          <Name text={next} />
        </span>
      </p>
    </div>
  );
}

/** A broker's warnings. Each names a risk, and after a semicolon its remedy. */
export function Warnings({ of = [] }: { of?: string[] }): JSX.Element {
  const banner = (warning: string): JSX.Element => {
    const [risk = "", ...remedy] = warning.split("; ");
    return <Banner key={warning} tone="warning" state={fullSentence(risk)} next={fullSentence(remedy.join("; "))} />;
  };
  return <>{of.map(banner)}</>;
}

/** A row of figures: each with its label, and a tone if it needs attention. */
export function Stats({ items }: { items: [string, ComponentChildren, Tone?][] }): JSX.Element {
  return (
    <dl class="stats">
      {items.map(([label, value, tone]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd class={tone}>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** Says that there is nothing, and how to get something. */
export function Empty({ title, children }: WithChildren & { title: string }): JSX.Element {
  return (
    <div class="empty">
      <strong>{title}</strong>
      <div>{children}</div>
    </div>
  );
}

/** A value that does not exist. */
export function None({ children = "–" }: WithChildren): JSX.Element {
  return <span class="muted">{children}</span>;
}

/** A figure that is not known. */
export function Unknown(): JSX.Element {
  return <None>Unknown</None>;
}

/** A sum. If it lacks some of its parts, it is a lower bound, and 0 says nothing. */
export function Sum({
  value,
  isPartial,
  format,
}: {
  value?: number;
  isPartial: boolean;
  format: (value: number) => string;
}): JSX.Element {
  if (value === undefined || (isPartial && value === 0)) return <Unknown />;
  return (
    <span>
      {isPartial && <small>at least </small>}
      {format(value)}
    </span>
  );
}

/** The time since then. The exact time appears under the pointer. */
export function Ago({ ms }: { ms: number | bigint | undefined }): JSX.Element {
  return ms === undefined ? <None /> : <time title={exactTime(ms)}>{ago(ms)}</time>;
}

/** A failure, with advice. */
export function Failed({ failure }: { failure: Failure }): JSX.Element {
  return (
    <div role="alert">
      <Banner tone={failure.kind === "refused" ? "neutral" : "bad"} state={failure.message} next={failure.advice} />
      <FailedItems items={failure.items} />
    </div>
  );
}

/** The items of a call that have failed, each with its reason. */
export function FailedItems({ items = [] }: { items?: string[] }): JSX.Element | null {
  if (items.length === 0) return null;
  return (
    <ul class="failed-items" aria-label="Failures">
      {items.map((item) => (
        <li key={item}>
          <Name text={item} />
        </li>
      ))}
    </ul>
  );
}

/** Shows data once it is there, and otherwise why it is not. */
export function Loaded<T>({
  from,
  children,
}: {
  from: Loading<T>;
  children: (value: T) => ComponentChildren;
}): JSX.Element {
  return (
    <>
      {from.failure && <Failed failure={from.failure} />}
      {from.value !== undefined ? children(from.value) : !from.failure && <Waiting />}
    </>
  );
}

/** Stands for data that is being loaded. */
export function Waiting(): JSX.Element {
  return (
    <p class="waiting" role="status">
      Loading…
    </p>
  );
}

/** Links to the parts of a view. */
export function Tabs({
  label,
  tabs,
}: {
  label: string;
  tabs: { title: string; href: string; isCurrent: boolean }[];
}): JSX.Element {
  return (
    <nav class="tabs" aria-label={label}>
      {tabs.map(({ title, href, isCurrent }) => (
        <a key={title} href={href} aria-current={isCurrent ? "page" : undefined}>
          {title}
        </a>
      ))}
    </nav>
  );
}

/** A share from 0 to 1 as a bar. */
export function Bar({ share, label, tone = "neutral" }: { share: number; label: string; tone?: Tone }): JSX.Element {
  return <progress class={tone} value={Math.min(1, Math.max(0, share || 0))} aria-label={label} />;
}
