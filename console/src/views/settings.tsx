/** The settings of a topic, each with its meaning and unit. */
import type { JSX } from "preact";
import { AccessOperation } from "../../gen/access_pb.js";
import type { ConfigEntry } from "../../gen/admin_pb.js";
import { admin } from "../api.js";
import { bytes, plural } from "../format.js";
import { useLoad } from "../load.js";
import { onTopic, useMay } from "../rights.js";
import { type Closable, Dialog, Field, Opener, type Values } from "../ui/form.js";
import { Badge, Empty, Loaded, Name } from "../ui/parts.js";
import { type Column, Search, Table } from "../ui/table.js";

/** What people may type for a unit. */
const EXAMPLES: Record<string, string> = {
  ms: "In milliseconds, or such as 30s, 12h or 7d.",
  bytes: "In bytes, or such as 512KiB or 2GiB.",
};

const TIME_UNITS: [ms: number, name: string][] = [
  [86_400_000, "day"],
  [3_600_000, "hour"],
  [60_000, "minute"],
  [1000, "second"],
];

/** What the user has typed, as the broker takes it: `7d` for `7 days`. */
export function settingValue(typed: string = ""): string {
  const [, number, unit = ""] = /^\s*([\d,]+) *(millisecond|second|minute|hour|day|[KMGT]?i?B)s?\s*$/.exec(typed) ?? [];
  if (!number) return typed.trim();
  return number.replaceAll(",", "") + (unit === "millisecond" ? "ms" : unit.endsWith("B") ? unit : unit.charAt(0));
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

function EditDialog({
  topic,
  entry,
  onDone,
  close,
}: Closable & { topic: string; entry: ConfigEntry; onDone: () => void }): JSX.Element {
  const save = async ({ value: typed = "" }: Values): Promise<string> => {
    const value = settingValue(typed);
    await admin.alterConfigs(value ? { topic, set: { [entry.name]: value } } : { topic, unset: [entry.name] });
    onDone();
    return value ? `Changed ${entry.name}.` : `${entry.name} has its default again.`;
  };
  return (
    <Dialog title={entry.name} submit="Save" onSubmit={save} close={close}>
      <p>{entry.documentation}</p>
      <Field
        label="Value"
        hint={`${EXAMPLES[entry.unit] ?? ""} Leave it empty for the default: ${settingText(entry.defaultValue, entry.unit)}.`}
      >
        <input
          name="value"
          defaultValue={entry.isOverridden ? entry.value : ""}
          placeholder={entry.defaultValue}
          autocomplete="off"
        />
      </Field>
    </Dialog>
  );
}

/** The tab with the settings. Those that were changed come first. */
export function Settings({ topic, filter }: { topic: string; filter: string }): JSX.Element {
  const described = useLoad(topic, (call) => admin.describeConfigs({ topic }, call));
  const right = onTopic(AccessOperation.ALTER_CONFIGS, topic);
  const missing = useMay(right) === false ? right : undefined;
  const value = (entry: ConfigEntry): JSX.Element => (
    <>
      <strong>
        <Name text={settingText(entry.value, entry.unit)} />
      </strong>{" "}
      {entry.isOverridden && <Badge tone="neutral">Changed</Badge>}
      {entry.unit in EXAMPLES && (
        <small class="wide-only">
          {entry.value} {entry.unit}
        </small>
      )}
    </>
  );
  const edit = (entry: ConfigEntry): JSX.Element => (
    <Opener
      label="Edit"
      subject={entry.name}
      kind="small"
      missing={missing}
      dialog={(close) => <EditDialog topic={topic} entry={entry} onDone={described.reload} close={close} />}
    />
  );
  const columns: Column<ConfigEntry>[] = [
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
  const matches = (entry: ConfigEntry): boolean =>
    `${entry.name} ${entry.documentation}`.toLowerCase().includes(filter.toLowerCase());
  return (
    <div class="card">
      <div class="toolbar">
        <Search label="Search settings" value={filter} />
      </div>
      <Loaded from={described}>
        {({ configs }) => {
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
