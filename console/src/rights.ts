/** Who uses the console, and what they may do. The broker checks each call again. */
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import { AccessOperation, type DescribeCallerResponse, ResourceType } from "../gen/access_pb.js";
import { access } from "./api.js";
import { useLoad } from "./load.js";

/** The user of the console. Its principal is empty if the cluster has no access control. */
export const Caller = createContext<DescribeCallerResponse | undefined>(undefined);

/** An operation on a resource. */
export interface Right {
  operation: AccessOperation;
  resourceType: ResourceType;
  resourceName: string;
}

/** The right to do this with a topic. */
export function onTopic(operation: AccessOperation, resourceName: string): Right {
  return { operation, resourceType: ResourceType.TOPIC, resourceName };
}

/** The right to do this with a group. */
export function onGroup(operation: AccessOperation, resourceName: string): Right {
  return { operation, resourceType: ResourceType.GROUP, resourceName };
}

/** The right to do this with a subject of the schema registry. */
export function onSubject(operation: AccessOperation, resourceName: string): Right {
  return { operation, resourceType: ResourceType.SUBJECT, resourceName };
}

/** The right to do this with the cluster. */
export function onCluster(operation: AccessOperation): Right {
  return { operation, resourceType: ResourceType.CLUSTER, resourceName: "" };
}

/** The right to change users, rules and quotas. The broker also checks that a change stays within the user's own rights. */
export const MANAGE_ACCESS = onCluster(AccessOperation.ALTER);

/** The principal that a user means: `bob` is `user:bob`. */
export function principalOf(typed: string = ""): string {
  const name = typed.trim();
  return name.includes(":") || name === "*" ? name : `user:${name}`;
}

/** `alter-configs`, as the command line writes it. */
export function operationName(operation: AccessOperation): string {
  return (AccessOperation[operation] ?? "unknown").toLowerCase().replaceAll("_", "-");
}

/** `transactional id` */
export function resourceKind(type: ResourceType): string {
  return (ResourceType[type] ?? "unknown").toLowerCase().replaceAll("_", " ");
}

/** `write on the topic orders` */
export function describeRight({ operation, resourceType, resourceName }: Right): string {
  return `“${operationName(operation)}” on the ${resourceKind(resourceType)} ${resourceName}`.trim();
}

/** Whether the user may do everything. Without access control, every user may. */
export function useIsSuperUser(): boolean {
  const caller = useContext(Caller);
  return !caller?.principal || caller.isSuperUser;
}

/** Whether the user has the right. `undefined` while that is not known. */
export function useMay(right: Right): boolean | undefined {
  const mayAll = useIsSuperUser();
  const checked = useLoad(
    JSON.stringify(right),
    async (call) => mayAll || (await access.checkAccess(right, call)).allowed,
    0,
  );
  // If the question fails, the action itself gets the answer.
  return mayAll || checked.failure !== undefined || checked.value;
}
