/** Users, rules and quotas, and the question who may do what. */
import type { JSX } from "preact";
import { useContext, useState } from "preact/hooks";
import { AccessOperation, type CheckAccessResponse, ResourceType } from "../../gen/access_pb.js";
import { access } from "../api.js";
import { useLoad } from "../load.js";
import { Caller, describeRight, onCluster, operationName, principalOf, resourceKind, useMay } from "../rights.js";
import { href, type Params, setParams } from "../route.js";
import { Field, Form, type Values } from "../ui/form.js";
import { Banner, Card, Empty, Loaded, Page } from "../ui/parts.js";
import { Search } from "../ui/table.js";
import { Quotas } from "./quotas.js";
import { KINDS, OPERATIONS, Rules, ruleText } from "./rules.js";
import { Users } from "./users.js";

function reason({ isSuperUser, rule, reason: text }: CheckAccessResponse): string {
  if (isSuperUser) return "It is a super user, so no rule applies.";
  if (rule) return `By this rule: ${ruleText(rule)}.`;
  return text ? `${text.charAt(0).toUpperCase()}${text.slice(1)}.` : "No rule allows it.";
}

/** The question is in the URL, so that the answer can be shared. */
function Question({ params, own }: { params: Params; own: string }): JSX.Element {
  const { who = own, may = "read", kind = "topic", name = "" } = params;
  const [typed, setTyped] = useState<Values>({});
  const principal = principalOf(who);
  const resourceType = KINDS.find((one) => resourceKind(one) === kind) ?? ResourceType.TOPIC;
  const operation = OPERATIONS.find((one) => operationName(one) === may) ?? AccessOperation.READ;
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

/** The view of access control. */
export function Access({ params }: { params: Params }): JSX.Element {
  const own = useContext(Caller)?.principal;
  const right = onCluster(AccessOperation.DESCRIBE);
  const mayList = useMay(right);
  const matches = (text: string): boolean => text.toLowerCase().includes(params.q?.toLowerCase() ?? "");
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
      {mayList && (
        <>
          <div class="toolbar bare">
            <Search label="Search users and rules" value={params.q ?? ""} />
          </div>
          <Users matches={matches} />
          <Rules matches={matches} />
          <Quotas matches={matches} />
        </>
      )}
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
