/** The empty state of a list from which the broker leaves out what the user may not see. */
import type { ComponentChildren, JSX } from "preact";
import { AccessOperation, ResourceType } from "../../gen/access_pb.js";
import { resourceKind, useMay } from "../rights.js";
import { Empty } from "./parts.js";

interface FilteredEmptyProps {
  /** The kind of resource by which the list is filtered. */
  by: keyof typeof ResourceType;
  /** The title for a user who sees all of them. */
  title: string;
  children?: ComponentChildren;
}

/** Like `Empty`, but it claims that there is nothing only if the user would see everything. */
export function FilteredEmpty({ by, title, children }: FilteredEmptyProps): JSX.Element | null {
  const resourceType = ResourceType[by];
  const seesAll = useMay({ operation: AccessOperation.DESCRIBE, resourceType, resourceName: "*" });
  if (seesAll === undefined) return null;
  const filtered = `There is no ${resourceKind(resourceType)} here that you may see.`;
  return <Empty title={seesAll ? title : filtered}>{children}</Empty>;
}
