/** The overview's list of queues, groups and topics that need attention. */
import type { JSX } from "preact";
import { type Concern, keyOfConcern, type Survey } from "../attention.js";
import { Icon } from "../ui/icon.js";
import { Banner, Card, Name } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";

const FIRST_ROWS = 8;

function where({ places, kind }: Concern): JSX.Element {
  return (
    <>
      <div class="places">
        {places.map(({ name, link }) => (
          <a key={name} href={link}>
            <Name text={name} />
          </a>
        ))}
      </div>
      <small>{kind}</small>
    </>
  );
}

function finding({ tone, state, next }: Concern): JSX.Element {
  return (
    <div class={`finding ${tone}`}>
      <Icon name={tone} />
      <p>
        <Name text={state} />
        <small>
          <Name text={next} />
        </small>
      </p>
    </div>
  );
}

const COLUMNS: Column<Concern>[] = [
  ["Where", where, "name where"],
  ["Finding", finding, "prose"],
];

/** The concerns, and the checks that have failed. Nothing if there are none. */
export function Attention({ survey: { concerns, gaps, isComplete } }: { survey: Survey }): JSX.Element | null {
  if (concerns.length + gaps.length === 0) return null;
  return (
    <Card title="Needs attention" actions={!isComplete && <small>Still checking…</small>}>
      {gaps.map((gap) => (
        <Banner key={gap.state} {...gap} />
      ))}
      <Table label="List of findings" rows={concerns} columns={COLUMNS} keyOf={keyOfConcern} firstRows={FIRST_ROWS} />
    </Card>
  );
}
