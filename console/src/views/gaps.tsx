/** Says that sizes and rates are too low. */
import type { JSX } from "preact";
import { Banner } from "../ui/parts.js";
import type { Report } from "../usage.js";

/** A warning if brokers have not reported their usage. */
export function UsageGaps({ report }: { report?: Report }): JSX.Element | null {
  if (!report?.silent[0]) return null;
  const state = `Sizes and rates lack the partitions of broker ${report.silent.map((one) => one.brokerId).join(", ")}.`;
  return <Banner tone="warning" state={state} next={report.silent[0].error?.message ?? ""} />;
}
