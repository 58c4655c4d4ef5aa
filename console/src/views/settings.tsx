/** The settings of a topic or a queue, each with its meaning and unit. */
import type { JSX } from "preact";
import { AccessOperation } from "../../gen/access_pb.js";
import type { ConfigEntry } from "../../gen/admin_pb.js";
import type { DescribeQueueResponse } from "../../gen/queue_pb.js";
import { admin, queues } from "../api.js";
import { bytes, plural } from "../format.js";
import { type Loading, useLoad } from "../load.js";
import { onGroup, onTopic, type Right, useMay } from "../rights.js";
import { type Closable, Dialog, Field, Opener, type Values } from "../ui/form.js";
import { Badge, Empty, Loaded, Name, None } from "../ui/parts.js";
import { type Column, Search, Table } from "../ui/table.js";

/** One setting. A queue does not tell its defaults. */
type Entry = Pick<ConfigEntry, "name" | "value" | "isOverridden" | "documentation" | "unit"> & {
  defaultValue?: string;
};

/** Sets some settings, and gives others their defaults. Returns the broker's warnings. */
type Alter = (change: { set?: Record<string, string>; unset?: string[] }) => Promise<string[]>;

/** What people may type for a unit. */
const EXAMPLES: Record<string, string> = {
  ms: "With a unit, such as 500ms, 30s, 12h or 7d.",
  bytes: "In bytes, or such as 512KiB or 2GiB.",
};

const TIME_UNITS: [ms: number, name: string][] = [
  [86_400_000, "day"],
  [3_600_000, "hour"],
  [60_000, "minute"],
  [1000, "second"],
];

/** A number and a unit in words. Commas can only separate thousands. */
const IN_WORDS = /^\s*(\d+|[1-9]\d{0,2}(?:,\d{3})+) *(millisecond|second|minute|hour|day|[KMGT]?i?B)s?\s*$/;

/** What the user has typed, as the broker takes it: `7d` for `7 days`. */
function settingValue(typed: string): string {
  const [, number, unit = ""] = IN_WORDS.exec(typed) ?? [];
  if (!number) return typed.trim();
  return number.replaceAll(",", "") + (unit === "millisecond" ? "ms" : unit.endsWith("B") ? unit : unit.charAt(0));
}

/** Whether a text is a number that needs a unit. 0 and -1 do not. */
const lacksUnit = (text: string): boolean => /^\+?0*[1-9]\d*$/.test(text);

/** Like `settingValue`, but throws for a number without a unit. The console shows days, so 30 can mean 30 days. */
export function durationValue(typed: string = ""): string {
  const value = settingValue(typed);
  if (lacksUnit(value)) throw new Error(`The time ${value} needs a unit, such as ${value}d, ${value}s or ${value}ms.`);
  return value;
}

/** A value as people read it: `7 days` for 604800000 ms. */
export function settingText(value: string, unit: string): string {
  if (unit && (value === "-1" || value === "9223372036854775807")) return "No limit";
  const [ms, name] = TIME_UNITS.find(([length]) => Number(value) > 0 && Number(value) % length === 0) ?? [
    1,
    "millisecond",
  ];
  if (unit === "ms") return plural(Number(value) / ms, name);
  return unit === "bytes" ? bytes(Number(value)) : `${value} ${unit}`.trim();
}

function EditDialog({ entry, alter, close }: Closable & { entry: Entry; alter: Alter }): JSX.Element {
  const save = async ({ value: typed = "" }: Values): Promise<string> => {
    const value = entry.unit === "ms" ? durationValue(typed) : settingValue(typed);
    const warnings = await alter(value ? { set: { [entry.name]: value } } : { unset: [entry.name] });
    const done = value ? `Changed ${entry.name}.` : `${entry.name} has its default again.`;
    return warnings.length > 0 ? `${done} See the warning at the top of the page.` : done;
  };
  const withUnit = (value = ""): string => (entry.unit === "ms" && lacksUnit(value) ? `${value}ms` : value);
  const ofDefault = entry.defaultValue === undefined ? "" : `: ${settingText(entry.defaultValue, entry.unit)}`;
  return (
    <Dialog title={entry.name} submit="Save" onSubmit={save} close={close}>
      <p>{entry.documentation}</p>
      <Field label="Value" hint={`${EXAMPLES[entry.unit] ?? ""} Leave it empty for the default${ofDefault}.`}>
        <input
          name="value"
          defaultValue={entry.isOverridden ? withUnit(entry.value) : ""}
          placeholder={withUnit(entry.defaultValue)}
          autocomplete="off"
        />
      </Field>
    </Dialog>
  );
}

interface ListProps {
  entries: Loading<Entry[]>;
  /** The right to change them. */
  right: Right;
  alter: Alter;
  filter: string;
}

/** Settings with a search field. Those that were changed come first. */
function SettingList({ entries, right, alter, filter }: ListProps): JSX.Element {
  const missing = useMay(right) === false ? right : undefined;
  const value = (entry: Entry): JSX.Element => (
    <>
      {entry.value ? (
        <strong>
          <Name text={settingText(entry.value, entry.unit)} />
        </strong>
      ) : (
        <None />
      )}{" "}
      {entry.isOverridden && <Badge tone="neutral">Changed</Badge>}
      {entry.unit in EXAMPLES && (
        <small class="wide-only">
          {entry.value} {entry.unit}
        </small>
      )}
    </>
  );
  const edit = (entry: Entry): JSX.Element => (
    <Opener
      label="Edit"
      subject={entry.name}
      kind="small"
      missing={missing}
      dialog={(close) => <EditDialog entry={entry} alter={alter} close={close} />}
    />
  );
  const columns: Column<Entry>[] = [
    [
      "Setting",
      (entry) => (
        <>
          <code>{entry.name}</code>
          <small>{entry.documentation}</small>
        </>
      ),
      "prose",
    ],
    ["Value", value],
    ["Actions", edit, "actions-cell"],
  ];
  const matches = (entry: Entry): boolean =>
    `${entry.name} ${entry.documentation}`.toLowerCase().includes(filter.toLowerCase());
  return (
    <div class="card">
      <div class="toolbar">
        <Search label="Search settings" value={filter} />
      </div>
      <Loaded from={entries}>
        {(configs) => {
          const rows = configs
            .filter(matches)
            .sort((one, other) => Number(other.isOverridden) - Number(one.isOverridden));
          return (
            <Table
              label="List of settings"
              rows={rows}
              columns={columns}
              keyOf={(entry) => entry.name}
              empty={<Empty title="No setting matches." />}
            />
          );
        }}
      </Loaded>
    </div>
  );
}

/** The tab with the settings of a topic. */
export function Settings({
  topic,
  filter,
  onChanged,
}: {
  topic: string;
  filter: string;
  onChanged: () => void;
}): JSX.Element {
  const entries = useLoad<Entry[]>(topic, async (call) => (await admin.describeConfigs({ topic }, call)).configs);
  const alter: Alter = async (change) => {
    const { warnings } = await admin.alterConfigs({ topic, ...change });
    entries.reload();
    onChanged();
    return warnings;
  };
  const right = onTopic(AccessOperation.ALTER_CONFIGS, topic);
  return <SettingList entries={entries} right={right} alter={alter} filter={filter} />;
}

/** The tab with the settings of a queue. */
export function QueueSettings({
  queue,
  filter,
  onChanged,
}: {
  queue: DescribeQueueResponse;
  filter: string;
  onChanged: () => void;
}): JSX.Element {
  const { groupId, settings } = queue;
  const value = settings.map(({ name, value, isOverridden, doc }) => ({
    name,
    value,
    isOverridden,
    documentation: doc,
    unit: name.endsWith(".ms") ? "ms" : "",
    defaultValue: isOverridden || !value ? undefined : value,
  }));
  const alter: Alter = async (change) => {
    await queues.configureQueue({ groupId, ...change });
    onChanged();
    return [];
  };
  const right = onGroup(AccessOperation.ALTER_CONFIGS, groupId);
  return <SettingList entries={{ value, reload: onChanged }} right={right} alter={alter} filter={filter} />;
}
