/** The access rules, and their changes. */
import type { JSX } from "preact";
import { useContext, useState } from "preact/hooks";
import { AccessOperation, type AccessRule, PatternType, ResourceType } from "../../gen/access_pb.js";
import { access, toFailure } from "../api.js";
import { plural } from "../format.js";
import { useLoad } from "../load.js";
import { Caller, MANAGE_ACCESS, operationName, principalOf, resourceKind } from "../rights.js";
import { type Closable, Dialog, Field, useActions, type Values } from "../ui/form.js";
import { Badge, Banner, Card, Empty, Loaded, Name } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";
import type { ListProps } from "./users.js";

type Rule = Omit<AccessRule, "$typeName">;

const { READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS, OPERATE } = AccessOperation;
/** The operations that can be asked about. */
export const OPERATIONS = [READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS, OPERATE];
/** The kinds of resources. */
export const KINDS = [
  ResourceType.TOPIC,
  ResourceType.GROUP,
  ResourceType.TRANSACTIONAL_ID,
  ResourceType.SUBJECT,
  ResourceType.CLUSTER,
];

function resourceText({ resourceType, patternType, resourceName }: Rule): string {
  const kind = resourceKind(resourceType);
  if (resourceType === ResourceType.CLUSTER) return "the cluster";
  if (patternType === PatternType.PREFIXED) return `every ${kind} that begins with ${resourceName}`;
  return resourceName === "*" ? `every ${kind}` : `the ${kind} ${resourceName}`;
}

/** A rule in words. */
export function ruleText(rule: Rule): string {
  return `${rule.deny ? "deny" : "allow"} ${rule.principal} “${operationName(rule.operation)}” on ${resourceText(rule)}`;
}

/** The name as the command line writes it: a prefix ends with `*`. */
function typedName({ patternType, resourceName }: Rule): string {
  return patternType === PatternType.PREFIXED ? `${resourceName}*` : resourceName;
}

/** The rule that the fields describe. A name that is not edited keeps the meaning that it has in the `old` rule. */
function ruleOf({ who, effect, operation, kind, name = "" }: Values, old?: Rule): Rule {
  const isCluster = Number(kind) === ResourceType.CLUSTER;
  const isKept = old && name === typedName(old);
  const isPrefix = !isCluster && (isKept ? old.patternType === PatternType.PREFIXED : /.\*$/.test(name));
  return {
    principal: principalOf(who),
    deny: effect === "deny",
    operation: Number(operation),
    resourceType: Number(kind),
    patternType: isPrefix ? PatternType.PREFIXED : PatternType.LITERAL,
    resourceName: isCluster ? "" : name.slice(0, isPrefix ? -1 : undefined),
  };
}

/** Warns before a user changes a rule that applies to themselves. */
function OwnRule({ rule }: { rule?: Rule }): JSX.Element | null {
  const { principal, roles = [], isSuperUser } = useContext(Caller) ?? {};
  const own = [principal, "*", ...roles.map((role) => `role:${role}`)];
  if (isSuperUser || !rule || rule.deny || !own.includes(rule.principal)) return null;
  return (
    <Banner
      tone="warning"
      state="This rule gives you a right."
      next="Without it, you may not be able to add it again."
    />
  );
}

interface RuleProps extends Closable {
  rule?: AccessRule;
  onDone: () => void;
}

/** Fails if the user cannot remove a rule because it is about a right that the user lacks. */
async function requireRightOf({ operation, resourceType, resourceName }: AccessRule): Promise<void> {
  // The user can have all operations without having a rule for "all".
  const checked = operation === AccessOperation.ALL ? AccessOperation.DESCRIBE : operation;
  await access.checkAccess({ operation: checked, resourceType, resourceName, enforce: true });
}

/** Adds a rule, or replaces one. */
function RuleDialog({ rule: old, onDone, close }: RuleProps): JSX.Element {
  const [values, setValues] = useState<Values>();
  const save = async (final: Values): Promise<string> => {
    const rule = ruleOf(final, old);
    if (old) await requireRightOf(old);
    // In this order, a rule that denies has no gap.
    await access.addAccessRules({ rules: [rule] });
    if (old && ruleText(old) !== ruleText(rule)) {
      await access.removeAccessRules({ rules: [old] }).catch((error: unknown) => {
        throw new Error(`The new rule is added, but the old one stays: ${toFailure(error).message}`);
      });
    }
    onDone();
    return `Saved the rule: ${ruleText(rule)}.`;
  };
  const rule = values ? ruleOf(values, old) : old;
  const operations = new Set([...OPERATIONS, AccessOperation.ALL, old?.operation ?? READ]);
  return (
    <Dialog
      title={old ? "Change the rule" : "Add a rule"}
      submit="Save"
      onChange={setValues}
      onSubmit={save}
      close={close}
    >
      <OwnRule rule={old} />
      <div class="columns">
        <Field label="Who" hint="A user, role:NAME, cert:NAME, or * for everyone.">
          <input name="who" defaultValue={old?.principal} required autocomplete="off" autocapitalize="none" />
        </Field>
        <Field label="Effect" hint="A rule that denies wins.">
          <select name="effect" value={rule?.deny ? "deny" : "allow"}>
            <option value="allow">Allow</option>
            <option value="deny">Deny</option>
          </select>
        </Field>
        <Field label="Operation">
          <select name="operation" value={rule?.operation ?? READ}>
            {[...operations].map((one) => (
              <option key={one} value={one}>
                {operationName(one)}
              </option>
            ))}
          </select>
        </Field>
        <Field label="Kind of resource">
          <select name="kind" value={rule?.resourceType ?? ResourceType.TOPIC}>
            {KINDS.map((one) => (
              <option key={one} value={one}>
                {resourceKind(one)}
              </option>
            ))}
          </select>
        </Field>
      </div>
      {rule?.resourceType !== ResourceType.CLUSTER && (
        <Field label="Its name" hint="shop-* stands for all names that begin with shop-, and * for all.">
          <input name="name" defaultValue={old && typedName(old)} required autocomplete="off" autocapitalize="none" />
        </Field>
      )}
      <p class="check" role="status">
        {rule && <Name text={`The rule: ${ruleText(rule)}.`} />}
      </p>
    </Dialog>
  );
}

function RemoveDialog({ rule, onDone, close }: Required<RuleProps>): JSX.Element {
  const remove = async (): Promise<string> => {
    const { removed } = await access.removeAccessRules({ rules: [rule] });
    onDone();
    return `Removed ${plural(removed.length, "rule")}.`;
  };
  return (
    <Dialog title="Remove the rule" submit="Remove" isDangerous onSubmit={remove} close={close}>
      <OwnRule rule={rule} />
      <p>
        <Name text={ruleText(rule)} />
      </p>
    </Dialog>
  );
}

const RULE_COLUMNS: Column<AccessRule>[] = [
  [
    "Who",
    (rule) => (
      <strong>
        <Name text={rule.principal} />
      </strong>
    ),
    "name",
  ],
  ["Effect", (rule) => (rule.deny ? <Badge tone="bad">Deny</Badge> : <Badge tone="good">Allow</Badge>)],
  ["Operation", (rule) => operationName(rule.operation)],
  ["On", (rule) => <Name text={resourceText(rule)} />, "prose"],
];

/** The list of rules. */
export function Rules({ matches }: ListProps): JSX.Element {
  const listed = useLoad("rules", (call) => access.listAccessRules({}, call), 10_000);
  const [action, onDone] = [useActions(MANAGE_ACCESS), listed.reload];
  const actions = (rule: AccessRule): JSX.Element => (
    <>
      {action({
        label: "Edit",
        subject: ruleText(rule),
        dialog: (close) => <RuleDialog rule={rule} onDone={onDone} close={close} />,
      })}{" "}
      {action({
        label: "Remove",
        subject: ruleText(rule),
        dialog: (close) => <RemoveDialog rule={rule} onDone={onDone} close={close} />,
      })}
    </>
  );
  return (
    <Card
      title="Rules"
      actions={action({ label: "Add rule", dialog: (close) => <RuleDialog onDone={onDone} close={close} /> })}
    >
      <Loaded from={listed}>
        {({ rules }) => (
          <Table
            label="List of rules"
            rows={rules.filter((rule) => matches(ruleText(rule)))}
            columns={[...RULE_COLUMNS, ["Actions", actions, "actions-cell"]]}
            keyOf={ruleText}
            empty={<Empty title={rules.length > 0 ? "No rule matches." : "There is no rule yet."} />}
          />
        )}
      </Loaded>
    </Card>
  );
}
