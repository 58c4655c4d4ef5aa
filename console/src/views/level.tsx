/** The level of compatibility of a subject or of the registry. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { AccessOperation } from "../../gen/access_pb.js";
import { Compatibility, type DescribeSubjectResponse, SubjectMode } from "../../gen/schema_pb.js";
import { schemas } from "../api.js";
import { useLoad } from "../load.js";
import { onCluster, onSubject, useMay } from "../rights.js";
import { levelName } from "../schema.js";
import { Action, type Closable, Dialog, Field } from "../ui/form.js";
import { Badge } from "../ui/parts.js";

const RULES = new Map([
  [Compatibility.BACKWARD, "A new version can read data of the latest one."],
  [Compatibility.BACKWARD_TRANSITIVE, "A new version can read data of all versions."],
  [Compatibility.FORWARD, "The latest version can read data of a new one."],
  [Compatibility.FORWARD_TRANSITIVE, "All versions can read data of a new one."],
  [Compatibility.FULL, "A new version and the latest one can read each other's data."],
  [Compatibility.FULL_TRANSITIVE, "A new version and all others can read each other's data."],
  [Compatibility.NONE, "New versions are not checked."],
]);

interface LevelProps extends Closable {
  subject: string;
  settings: DescribeSubjectResponse;
  onDone: () => void;
}

function LevelDialog({ subject, settings, onDone, close }: LevelProps): JSX.Element {
  const [level, setLevel] = useState(settings.own?.compatibility ?? Compatibility.UNSPECIFIED);
  const save = async (): Promise<string> => {
    const change = level ? { set: { compatibility: level } } : { unset: ["compatibility"] };
    const { after } = await schemas.configureSubject({ subject, ...change });
    onDone();
    return `The level is now ${levelName(after?.effective?.compatibility)}.`;
  };
  return (
    <Dialog
      title={`Compatibility of ${subject || "the registry"}`}
      submit="Save"
      onChange={(values) => setLevel(Number(values.level))}
      onSubmit={save}
      close={close}
    >
      <p>
        {!subject && "The level applies to all subjects without a level of their own. "}
        Existing versions are not checked again.
      </p>
      <Field label="Level" hint={RULES.get(level)}>
        <select name="level" value={level}>
          <option value={Compatibility.UNSPECIFIED}>{subject ? "As the registry" : "The default: backward"}</option>
          {[...RULES.keys()].map((one) => (
            <option key={one} value={one}>
              {levelName(one)}
            </option>
          ))}
        </select>
      </Field>
    </Dialog>
  );
}

/** The level with its meaning, an unusual mode, and the button that changes the level. An empty subject is the registry. */
export function Level({ subject }: { subject: string }): JSX.Element | null {
  const { value: settings, reload } = useLoad(subject, (call) => schemas.describeSubject({ subject }, call));
  // The level of the registry needs two rights. The button names the first one that is missing.
  const alterCluster = onCluster(AccessOperation.ALTER);
  const mayAlterCluster = useMay(alterCluster);
  const needs = subject || mayAlterCluster ? onSubject(AccessOperation.ALTER_CONFIGS, subject || "*") : alterCluster;
  if (!settings?.effective) return null;
  const { compatibility, mode } = settings.effective;
  return (
    <div class="card card-head">
      <div>
        Compatibility: <strong>{levelName(compatibility)}</strong>
        {subject && !settings.own?.compatibility && ", as the registry"}{" "}
        {mode > SubjectMode.READWRITE && (
          <Badge tone="warning">{mode === SubjectMode.IMPORT ? "Import mode" : "Read-only"}</Badge>
        )}
        <small>
          {RULES.get(compatibility)}
          {!subject && " A subject can have its own level."}
        </small>
      </div>
      <Action
        label="Change level"
        kind="small"
        needs={needs}
        dialog={(close) => <LevelDialog subject={subject} settings={settings} onDone={reload} close={close} />}
      />
    </div>
  );
}
