/** Users, roles and rules, and the question who may do what. */
import type { JSX } from "preact";
import { useContext, useState } from "preact/hooks";
import {
  AccessOperation,
  type AccessRule,
  type CheckAccessResponse,
  PatternType,
  ResourceType,
} from "../../gen/access_pb.js";
import { access } from "../api.js";
import { useLoad } from "../load.js";
import { Caller, describeRight, onCluster, operationName, resourceKind, useMay } from "../rights.js";
import { href, type Params, setParams } from "../route.js";
import { Field, Form, type Values } from "../ui/form.js";
import { Ago, Badge, Banner, Card, Empty, Loaded, Name, None, Page } from "../ui/parts.js";
import { type Column, Search, Table } from "../ui/table.js";

const { READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS, OPERATE } = AccessOperation;
const OPERATIONS = [READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS, OPERATE];
const KINDS = [ResourceType.TOPIC, ResourceType.GROUP, ResourceType.TRANSACTIONAL_ID, ResourceType.CLUSTER];

function resourceText({ resourceType, patternType, resourceName }: AccessRule): string {
  const kind = resourceKind(resourceType);
  if (resourceType === ResourceType.CLUSTER) return "the cluster";
  if (patternType === PatternType.PREFIXED) return `every ${kind} that begins with ${resourceName}`;
  return resourceName === "*" ? `every ${kind}` : `the ${kind} ${resourceName}`;
}

function ruleText(rule: AccessRule): string {
  return `${rule.deny ? "deny" : "allow"} ${rule.principal} “${operationName(rule.operation)}” on ${resourceText(rule)}`;
}

function reason({ isSuperUser, rule }: CheckAccessResponse): string {
  if (isSuperUser) return "It is a super user, so no rule applies.";
  return rule ? `By this rule: ${ruleText(rule)}.` : "No rule allows it.";
}

/** The question is in the URL, so that the answer can be shared. */
function Question({ params, own }: { params: Params; own: string }): JSX.Element {
  const { who = own, may = "read", kind = "topic", name = "" } = params;
  const [typed, setTyped] = useState<Values>({});
  const principal = who.includes(":") ? who : `user:${who}`;
  const resourceType = KINDS.find((one) => resourceKind(one) === kind) ?? ResourceType.TOPIC;
  const operation = OPERATIONS.find((one) => operationName(one) === may) ?? READ;
  const right = { operation, resourceType, resourceName: resourceType === ResourceType.CLUSTER ? "" : name };
  const answer = useLoad(
    JSON.stringify([principal, right, params.may]),
    async (call) => (params.may ? access.checkAccess({ principal, ...right }, call) : null),
    0,
  );
  const ask = async (values: Values): Promise<void> => {
    setParams(values);
    answer.reload();
  };
  const options = (names: string[]): JSX.Element[] => names.map((one) => <option key={one}>{one}</option>);
  return (
    <div class="question">
      <Form submit="Check" onSubmit={ask} onChange={setTyped}>
        <Field label="May this user">
          <input name="who" defaultValue={who} required autocapitalize="none" />
        </Field>
        <Field label="do this">
          <select name="may" value={typed.may ?? may}>
            {options(OPERATIONS.map(operationName))}
          </select>
        </Field>
        <Field label="with the">
          <select name="kind" value={typed.kind ?? kind}>
            {options(KINDS.map(resourceKind))}
          </select>
        </Field>
        <Field label="named">
          <input name="name" defaultValue={name} autocapitalize="none" />
        </Field>
      </Form>
      <div role="status">
        <Loaded from={answer}>
          {(found) =>
            found && (
              <Banner
                tone={found.allowed ? "good" : "bad"}
                state={`${found.allowed ? "Yes" : "No"}: ${principal} ${found.allowed ? "has" : "lacks"} the right ${describeRight(right)}.`}
                next={reason(found)}
              />
            )
          }
        </Loaded>
      </div>
    </div>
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

function UsersAndRules({ filter }: { filter: string }): JSX.Element {
  const all = useLoad(
    "access",
    async (call) => {
      const [{ users }, { members }, { rules }, { tokens }] = await Promise.all([
        access.listUsers({}, call),
        access.listRoles({}, call),
        access.listAccessRules({}, call),
        access.listTokens({}, call),
      ]);
      const principals = [...new Set([...users, ...members, ...tokens].map((one) => one.principal))].sort();
      return { principals, users, members, rules, tokens };
    },
    10_000,
  );
  const matches = (text: string): boolean => text.toLowerCase().includes(filter.toLowerCase());
  return (
    <Loaded from={all}>
      {({ principals, users, members, rules, tokens }) => {
        const roles = (who: string): string =>
          members.flatMap((one) => (one.principal === who ? [one.role] : [])).join(", ");
        const columns: Column<string>[] = [
          [
            "User",
            (who) => (
              <strong>
                <Name text={who} />
              </strong>
            ),
            "name",
          ],
          ["Roles", (who) => (roles(who) ? <Name text={roles(who)} /> : <None />), "name"],
          ["Password set", (who) => <Ago ms={users.find((one) => one.principal === who)?.passwordSetAtMs} />, "number"],
          ["Tokens", (who) => tokens.filter((one) => one.principal === who && !one.isLogin).length, "number"],
        ];
        return (
          <>
            <div class="toolbar bare">
              <Search label="Search users and rules" value={filter} />
            </div>
            <Card title="Users">
              <Table
                label="List of users"
                rows={principals.filter(matches)}
                columns={columns}
                keyOf={(who) => who}
                firstRows={20}
                empty={
                  <Empty title="No user.">
                    Create one: <code>thalweg user create NAME</code>
                  </Empty>
                }
              />
            </Card>
            <Card title="Rules">
              <Table
                label="List of rules"
                rows={rules.filter((rule) => matches(ruleText(rule)))}
                columns={RULE_COLUMNS}
                keyOf={ruleText}
                empty={
                  <Empty title="No rule.">
                    Add one: <code>thalweg acl add USER read TOPIC</code>
                  </Empty>
                }
              />
            </Card>
          </>
        );
      }}
    </Loaded>
  );
}

/** The view of access control. */
export function Access({ params }: { params: Params }): JSX.Element {
  const own = useContext(Caller)?.principal;
  const right = onCluster(DESCRIBE);
  const mayList = useMay(right);
  const login = <a href={href(["login"])}>log in</a>;
  if (!own) {
    return (
      <Page title="Access">
        <div class="card">
          <Empty title="You are not logged in, and may do everything.">
            For users and rules, start the brokers with <code>--access-control required</code>. With{" "}
            <code>permissive</code>, you can {login}.
          </Empty>
        </div>
      </Page>
    );
  }
  return (
    <Page title="Access">
      <Card title="Check a right">
        <Question params={params} own={own} />
      </Card>
      {mayList && <UsersAndRules filter={params.q ?? ""} />}
      {mayList === false && (
        <Banner
          tone="neutral"
          state="Other users and their rules are hidden."
          next={`They need the right ${describeRight(right)}.`}
        />
      )}
    </Page>
  );
}
