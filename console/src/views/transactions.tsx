/** The transactions that have not ended. */
import type { JSX } from "preact";
import { AccessOperation, ResourceType } from "../../gen/access_pb.js";
import { type TransactionDescription, TransactionState } from "../../gen/transaction_pb.js";
import { failedItems, transactions } from "../api.js";
import { count, duration, plural } from "../format.js";
import { useLoad } from "../load.js";
import { href } from "../route.js";
import { FilteredEmpty } from "../ui/filtered.js";
import { Action, type Closable, Dialog } from "../ui/form.js";
import { Ago, Badge, Banner, FailedItems, Loaded, Name, Page } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";

/** Only this many are described: the oldest. */
const MAX_SHOWN = 50;
const STATES = new Map([
  [TransactionState.ONGOING, "Open"],
  [TransactionState.COMMITTING, "Committing"],
  [TransactionState.ABORTING, "Aborting"],
]);

function AbortDialog({ id, close }: Closable & { id: string }): JSX.Element {
  const abort = async (): Promise<string> => {
    await transactions.abortTransaction({ transactionalId: id });
    return `Aborted the transaction of ${id}.`;
  };
  return (
    <Dialog title={`Abort the transaction of ${id}`} submit="Abort" isDangerous onSubmit={abort} close={close}>
      <p>Its records and offsets will not count, and its producer gets an error. Readers that wait for it go on.</p>
    </Dialog>
  );
}

const COLUMNS: Column<TransactionDescription>[] = [
  [
    "Transactional id",
    (row) => (
      <strong>
        <Name text={row.transactionalId} />
      </strong>
    ),
    "name",
  ],
  ["State", (row) => <Badge tone="neutral">{STATES.get(row.state)}</Badge>],
  ["Began", (row) => <Ago ms={row.startedAtMs < 0 ? undefined : row.startedAtMs} />, "number"],
  ["Timeout", (row) => duration(row.timeoutMs), "number"],
  [
    "Partitions",
    (row) =>
      row.partitions.slice(0, 10).map(({ topic, partitions }) => (
        <div key={topic}>
          <a href={href(["topics", topic])}>{topic}</a>:{" "}
          {partitions.length > 12 ? plural(partitions.length, "partition") : partitions.join(", ")}
        </div>
      )),
    "name",
  ],
  [
    "Actions",
    ({ transactionalId: id }) => (
      <Action
        label="Abort"
        subject={id}
        kind="small"
        needs={{ operation: AccessOperation.WRITE, resourceType: ResourceType.TRANSACTIONAL_ID, resourceName: id }}
        dialog={(close) => <AbortDialog id={id} close={close} />}
      />
    ),
    "actions-cell",
  ],
];

/** The view of open transactions. */
export function Transactions(): JSX.Element {
  const found = useLoad("transactions", async (call) => {
    const listed = await transactions.listTransactions({ states: [...STATES.keys()], allowPartial: true }, call);
    const oldest = listed.transactions.toSorted((one, other) => Number(one.startedAtMs - other.startedAtMs));
    const transactionalIds = oldest.slice(0, MAX_SHOWN).map((one) => one.transactionalId);
    const described =
      oldest.length > 0 ? (await transactions.describeTransactions({ transactionalIds }, call)).transactions : [];
    const failed = failedItems(described, (one) => `Transaction ${one.transactionalId}`);
    return { listed, failed, rows: described.filter((one) => STATES.has(one.state)) };
  });
  const empty = (
    <FilteredEmpty by="TRANSACTIONAL_ID" title="No transaction is open.">
      An open transaction holds back readers of committed records.
    </FilteredEmpty>
  );
  return (
    <Page title="Open transactions">
      <Loaded from={found}>
        {({ listed, failed, rows }) => (
          <>
            {listed.missingShards.length > 0 && (
              <Banner
                tone="warning"
                state={`The transactions of ${plural(listed.missingShards.length, "shard")} are missing.`}
                next="The overview shows what is down."
              />
            )}
            {listed.transactions.length > MAX_SHOWN && (
              <Banner
                tone="neutral"
                state={`These are the oldest of ${count(listed.transactions.length)}${listed.nextPageToken ? " or more" : ""}.`}
                next="thalweg transaction list shows all."
              />
            )}
            <FailedItems items={failed} />
            <div class="card">
              <Table
                label="List of transactions"
                rows={rows}
                columns={COLUMNS}
                keyOf={(row) => row.transactionalId}
                empty={failed.length === 0 && empty}
              />
            </div>
          </>
        )}
      </Loaded>
    </Page>
  );
}
