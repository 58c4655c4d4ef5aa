/** Sizes and rates, and why some are not known. */
import type { JSX } from "preact";
import { bytes, compact, count, duration } from "../format.js";
import { Banner, None, Stats, Sum, Unknown } from "../ui/parts.js";
import type { Figures, Report } from "../usage.js";

/** A warning if brokers have not reported their usage. */
export function UsageGaps({ report }: { report?: Report }): JSX.Element | null {
  if (!report?.silent[0]) return null;
  const state = `Rates and some sizes are not known without broker ${report.silent.map((one) => one.brokerId).join(", ")}.`;
  return <Banner tone="warning" state={state} next={report.silent[0].error?.message ?? ""} />;
}

/** The size of a topic with this many partitions. Nobody knows that of a partition without a leader. */
export function Size({
  figures,
  of,
  partitions,
}: {
  figures?: Figures;
  of: "offsets" | "logBytes" | "remoteBytes" | "uploadLagBytes";
  partitions: number;
}): JSX.Element {
  if (!figures) return <None>…</None>;
  return (
    <Sum value={figures[of]} isPartial={figures.partitions < partitions} format={of === "offsets" ? count : bytes} />
  );
}

/** The newest rate of a topic. */
export function Rate({ figures, of }: { figures?: Figures; of: "recordsIn" | "recordsOut" }): JSX.Element {
  const rates = figures?.rates.at(-1);
  if (!rates) return <None>…</None>;
  return rates[of] === undefined ? <Unknown /> : <>{compact(rates[of])}/s</>;
}

/** What the object store has of a topic, and how far the uploads are behind. Nothing for other topics. */
export function StoreStats({ figures, partitions }: { figures?: Figures; partitions: number }): JSX.Element | null {
  if (!figures || figures.remoteBytes + figures.uploadLagBytes === 0) return null;
  return (
    <Stats
      items={[
        ["In the object store", <Size key="remote" figures={figures} of="remoteBytes" partitions={partitions} />],
        ["Not uploaded", <Size key="lag" figures={figures} of="uploadLagBytes" partitions={partitions} />],
        ["Upload lag", duration(figures.uploadLagMs)],
      ]}
    />
  );
}
