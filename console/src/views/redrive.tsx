/** The dialog that writes a queue's dead letters to their topics again. */
import type { JSX } from "preact";
import type { RedrivePosition } from "../../gen/queue_pb.js";
import { failedItems, PartlyFailed, queues } from "../api.js";
import { plural } from "../format.js";
import { type Closable, Dialog } from "../ui/form.js";

/** How many refused letters are listed. */
const MAX_LISTED = 100;

/** Takes all steps of a redrive, and returns its result as text. Throws that text if letters were refused. */
async function redrive(groupId: string): Promise<string> {
  const totals = { records: 0n, uncopied: 0n, refused: 0 };
  let listed: string[] = [];
  let resume: RedrivePosition | undefined;
  do {
    const step = await queues.redriveDeadLetters({ groupId, resume });
    totals.records += step.records;
    totals.uncopied += step.uncopied;
    totals.refused += step.refused.length;
    const failed = failedItems(step.refused, ({ offset, partition }) => `Offset ${offset} in partition ${partition}`);
    listed = [...listed, ...failed].slice(0, MAX_LISTED);
    resume = step.resume;
  } while (resume);

  let text = `Redrove ${plural(totals.records, "letter")}.`;
  if (totals.uncopied > 0n)
    text += ` ${plural(totals.uncopied, "dead record has", "dead records have")} no letter yet.`;
  if (totals.refused === 0) return text;
  text += ` ${plural(totals.refused, "letter was", "letters were")} refused.`;
  throw new PartlyFailed(totals.refused > listed.length ? `${text} These are the first.` : text, listed);
}

/** Asks for a confirmation, and redrives all letters whose records are still dead. */
export function RedriveDialog({
  groupId,
  onDone,
  close,
}: Closable & { groupId: string; onDone: () => void }): JSX.Element {
  return (
    <Dialog
      title="Redrive the dead letters"
      submit="Redrive"
      onSubmit={() => redrive(groupId).finally(onDone)}
      close={close}
    >
      <p>
        The letters of records that are still dead are written to their topics again. Only this queue gets them. Use
        this for records that their topics no longer have.
      </p>
    </Dialog>
  );
}
