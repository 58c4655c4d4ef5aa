/** Sizes and rates, and why some are not known. */
import type { JSX } from "preact";
import { LATE_UPLOAD_MS } from "../attention.js";
import { bytes, compact, count, duration } from "../format.js";
import { Banner, None, Stats, Sum, Unknown } from "../ui/parts.js";
import type { Figures, Report } from "../usage.js";

/** A warning if brokers have not reported their usage. */
export function UsageGaps({ report }: { report?: Report }): JSX.Element | null {
  if (!report?.silent[0]) return null;
  const state = `Rates and some sizes are not known without broker ${report.silent.map((one) => one.brokerId).join(", ")}.`;
  const reasons = new Set(report.silent.map(({ error }) => error?.message));
  return <Banner tone="warning" state={state} next={[...reasons].join("; ")} />;
}

/** The size of a topic with this many partitions. Nobody knows that of a partition without a leader. */
export function Size({
  figures,
  of,
  partitions,
}: {
  figures?: Figures;
  of: "offsets" | "totalBytes" | "logBytes" | "remoteBytes" | "uploadLagBytes";
  partitions: number;
}): JSX.Element {
  if (!figures) return <None>…</None>;
  const isPartial = figures.partitions < partitions;
  return <Sum value={figures[of]} isPartial={isPartial} format={of === "offsets" ? count : bytes} />;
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
        ["On the disks", <Size key="local" figures={figures} of="logBytes" partitions={partitions} />],
        ["In the object store", <Size key="remote" figures={figures} of="remoteBytes" partitions={partitions} />],
        ["Not uploaded", <Size key="lag" figures={figures} of="uploadLagBytes" partitions={partitions} />],
        ["Upload lag", duration(figures.uploadLagMs), figures.uploadLagMs > LATE_UPLOAD_MS ? "warning" : undefined],
      ]}
    />
  );
}
