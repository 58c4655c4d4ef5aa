/** The quotas, and their changes. */
import type { JSX } from "preact";
import type { Quota } from "../../gen/access_pb.js";
import { access } from "../api.js";
import { bytes, count } from "../format.js";
import { useLoad } from "../load.js";
import { MANAGE_ACCESS, principalOf } from "../rights.js";
import { type Closable, Dialog, Field, useActions, type Values } from "../ui/form.js";
import { Card, Empty, Loaded, Name, None } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";
import type { ListProps } from "./users.js";

/** The limits of a quota. 0 is no limit. */
const LIMITS = [
  { name: "bytesInPerSecond", label: "Bytes sent per second", format: bytes, least: 65_536 },
  { name: "bytesOutPerSecond", label: "Bytes received per second", format: bytes, least: 65_536 },
  { name: "callsPerSecond", label: "Calls per second", format: count, least: 1 },
  { name: "connections", label: "Connections", format: count, least: 1 },
] as const;

/** Sets a quota, or changes one. */
function QuotaDialog({
  quota,
  others,
  onDone,
  close,
}: Closable & { quota?: Quota; others: Quota[]; onDone: () => void }): JSX.Element {
  const save = async (values: Values): Promise<string> => {
    const principal = quota?.principal ?? principalOf(values.who);
    if (!quota && others.some((other) => other.principal === principal))
      throw new Error(`${principal} has a quota. Edit that one.`);
    const limits = LIMITS.flatMap(({ name }) => (values[name] ? [[name, BigInt(values[name])]] : []));
    await access.setQuota({ quota: { principal, ...Object.fromEntries(limits) } });
    onDone();
    return limits.length > 0 ? `Saved the quota of ${principal}.` : `${principal} has no quota of its own.`;
  };
  return (
    <Dialog
      title={quota ? `Change the quota of ${quota.principal}` : "Set a quota"}
      submit="Save"
      onSubmit={save}
      close={close}
    >
      {!quota && (
        <Field label="Who" hint="A user, or * for each caller without a quota of its own.">
          <input name="who" required autocomplete="off" autocapitalize="none" />
        </Field>
      )}
      <div class="columns">
        {LIMITS.map(({ name, label, least }) => (
          <Field key={name} label={label}>
            <input
              name={name}
              type="number"
              min={least}
              placeholder="No limit"
              defaultValue={`${quota?.[name] || ""}`}
            />
          </Field>
        ))}
      </div>
      <small>The limits apply on each broker. Without any limit, the quota is removed.</small>
    </Dialog>
  );
}

/** The list of quotas. */
export function Quotas({ matches }: ListProps): JSX.Element {
  const listed = useLoad("quotas", (call) => access.listQuotas({}, call), 10_000);
  const action = useActions(MANAGE_ACCESS);
  const dialog = (quota?: Quota) => (close: () => void) => (
    <QuotaDialog quota={quota} others={listed.value?.quotas ?? []} onDone={listed.reload} close={close} />
  );
  const columns: Column<Quota>[] = [
    [
      "Who",
      (quota) => (
        <strong>
          <Name text={quota.principal} />
        </strong>
      ),
      "name",
    ],
    ...LIMITS.map(
      ({ name, label, format }): Column<Quota> => [
        label,
        (quota) => (quota[name] ? format(quota[name]) : <None>No limit</None>),
        "number",
      ],
    ),
    [
      "Actions",
      (quota) => action({ label: "Edit", subject: `the quota of ${quota.principal}`, dialog: dialog(quota) }),
      "actions-cell",
    ],
  ];
  return (
    <Card title="Quotas" actions={action({ label: "Set quota", dialog: dialog() })}>
      <Loaded from={listed}>
        {({ quotas }) => (
          <Table
            label="List of quotas"
            rows={quotas.filter((quota) => matches(quota.principal))}
            columns={columns}
            keyOf={(quota) => quota.principal}
            empty={<Empty title={quotas.length > 0 ? "No quota matches." : "There is no quota."} />}
          />
        )}
      </Loaded>
    </Card>
  );
}
