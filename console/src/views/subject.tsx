/** One subject: its versions, their differences, and their deletion. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { AccessOperation } from "../../gen/access_pb.js";
import type { GetSchemaVersionResponse, SchemaVersion } from "../../gen/schema_pb.js";
import { schemas } from "../api.js";
import { plural } from "../format.js";
import { type Loading, useLoad } from "../load.js";
import { onSubject } from "../rights.js";
import { href, type Params, setParams } from "../route.js";
import { formatName, listVersions, schemaHref, subjectHref } from "../schema.js";
import { Action, type Closable, Dialog, Field } from "../ui/form.js";
import { Badge, Banner, Empty, Loaded, Page } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";
import { Level } from "./level.js";
import { RegisterDialog } from "./register.js";
import { Difference, SchemaBody } from "./schema.js";

/** The time between two loads of the versions, in milliseconds. A subject can have thousands. */
const VERSIONS_MS = 10_000;
/** At most this many schemas that use a version have links. */
const MAX_USERS = 50;

interface DeleteProps {
  subject: string;
  /** Absent: all versions. */
  version?: number;
  /** Whether the versions are soft-deleted, so that a deletion removes them. */
  isDeleted: boolean;
  onDone: () => void;
}

function DeleteDialog({ subject, version, isDeleted, onDone, close }: Closable & DeleteProps): JSX.Element {
  // A deletion by another user must not change what the open dialog does.
  const [target] = useState({ subject, version, permanent: isDeleted });
  const [typed, setTyped] = useState<string>();
  const what = target.version ? `version ${target.version} of ${subject}` : subject;
  const remove = async (): Promise<string> => {
    await schemas.deleteSchemaVersions(target);
    if (target.permanent && !target.version) location.assign(href(["schemas"]));
    else location.replace(subjectHref(subject, target.permanent ? undefined : target.version));
    onDone();
    return `Deleted ${what}${target.permanent ? " for ever" : ""}.`;
  };
  return (
    <Dialog
      title={`Delete ${what}`}
      submit={target.permanent ? "Delete for ever" : "Delete"}
      isDangerous
      isBlocked={target.permanent && typed !== subject}
      onChange={(values) => setTyped(values.name)}
      onSubmit={remove}
      close={close}
    >
      {target.permanent ? (
        <>
          <p>
            A schema is removed with its last version. Its records can then no longer be read. This cannot be undone.
          </p>
          <Field label="Type the subject's name">
            <input name="name" autocomplete="off" autocapitalize="none" />
          </Field>
        </>
      ) : (
        <p>
          Clients and checks no longer see {target.version ? "the version" : "its versions"}. Existing records can still
          be read.
        </p>
      )}
    </Dialog>
  );
}

function Delete(props: DeleteProps): JSX.Element {
  return (
    <Action
      label={`Delete ${props.version ? "version" : "subject"}${props.isDeleted ? " for ever" : ""}`}
      kind={props.version ? "small" : "danger"}
      needs={onSubject(AccessOperation.DELETE, props.subject)}
      dialog={(close) => <DeleteDialog {...props} close={close} />}
    />
  );
}

/** Loads the schema of a listed version once. */
function useVersion(listed?: SchemaVersion): Loading<GetSchemaVersionResponse | undefined> {
  const request = { subject: listed?.subject, version: listed?.version, includeDeleted: true, withReferencedBy: true };
  return useLoad(
    `${listed?.version} ${listed?.id}`,
    async (call) => listed && schemas.getSchemaVersion(request, call),
    0,
  );
}

interface VersionProps {
  shown: SchemaVersion;
  loaded: Loading<GetSchemaVersionResponse | undefined>;
  /** All versions of the subject, the newest first. */
  versions: SchemaVersion[];
  /** The number of the version to compare with. */
  against?: string;
  onChanged: () => void;
}

/** The schema of a version, or its difference to another version. */
function Version({ shown, loaded, versions, against, onChanged }: VersionProps): JSX.Element {
  const { subject, version, isDeleted } = shown;
  const others = versions.filter((one) => one !== shown);
  const other = others.find((one) => `${one.version}` === against);
  const compared = useVersion(other);
  const [schema, users] = [loaded.value?.version?.schema, loaded.value?.referencedBy ?? []];
  const difference = (answer?: GetSchemaVersionResponse): JSX.Element | undefined => {
    const theirs = answer?.version?.schema;
    if (!schema || !theirs || !other) return undefined;
    return (
      <>
        <h3>
          Changes from version {Math.min(other.version, version)} to version {Math.max(other.version, version)}
        </h3>
        {other.version < version ? (
          <Difference old={theirs} next={schema} />
        ) : (
          <Difference old={schema} next={theirs} />
        )}
      </>
    );
  };
  return (
    <section class="card" aria-label="Version">
      <div class="toolbar">
        <div class="title">
          <h2>Version {version}</h2>
          <small>
            {formatName(shown.schema?.format)}, schema id {shown.id}
          </small>
        </div>
        {others.length > 0 && (
          <select
            aria-label="Compare with"
            value={other?.version ?? ""}
            onChange={(event) => setParams({ version: `${version}`, against: event.currentTarget.value })}
          >
            <option value="">{other ? "No comparison" : "Compare with…"}</option>
            {others.map((one) => (
              <option key={one.version} value={one.version}>
                Version {one.version}
              </option>
            ))}
          </select>
        )}
        <Delete subject={subject} version={version} isDeleted={isDeleted} onDone={onChanged} />
      </div>
      <div class="record-body schema">
        {isDeleted && <Banner tone="warning" state="This version is deleted." next="Its records can still be read." />}
        {users.length > 0 && (
          <p class="sentence">
            Used by {plural(users.length, "schema")}:{" "}
            {users.slice(0, MAX_USERS).map((id, at) => [
              at > 0 && ", ",
              <a key={id} href={schemaHref(id)}>
                schema {id}
              </a>,
            ])}
            {users.length > MAX_USERS && ", …"}
          </p>
        )}
        <Loaded from={loaded}>
          {() => (other ? <Loaded from={compared}>{difference}</Loaded> : schema && <SchemaBody schema={schema} />)}
        </Loaded>
      </div>
    </section>
  );
}

/** The view of one subject. Without the parameter `version`, it shows the latest one. */
export function Subject({ name, params }: { name: string; params: Params }): JSX.Element {
  const listed = useLoad(
    name,
    async (call) => (await listVersions({ subject: name, includeDeleted: true }, call)).reverse(),
    VERSIONS_MS,
  );
  const versions = listed.value ?? [];
  const latest = versions.find((one) => !one.isDeleted);
  const shown = params.version ? versions.find((one) => `${one.version}` === params.version) : (latest ?? versions[0]);
  const loaded = useVersion(shown);
  const columns: Column<SchemaVersion>[] = [
    [
      "Version",
      (row) => (
        <>
          <a class="row-link" href={subjectHref(name, row.version)} aria-current={row === shown || undefined}>
            Version {row.version}
          </a>{" "}
          {row === latest && <Badge tone="neutral">Latest</Badge>}
          {row.isDeleted && <Badge tone="warning">Deleted</Badge>}
        </>
      ),
    ],
    ["Schema id", (row) => row.id, "number"],
  ];
  // The dialog begins with the shown schema, so it waits for that.
  const base = loaded.value?.version?.schema;
  const actions = listed.value && (
    <>
      <Action
        label="New version"
        kind="primary"
        needs={onSubject(AccessOperation.WRITE, name)}
        dialog={(close) =>
          shown && !base && !loaded.failure ? (
            <span hidden />
          ) : (
            <RegisterDialog subject={name} base={base} onDone={listed.reload} close={close} />
          )
        }
      />
      {versions.length > 0 && <Delete subject={name} isDeleted={!latest} onDone={listed.reload} />}
    </>
  );
  return (
    <Page title={name} parent={{ title: "Schemas", href: href(["schemas"]) }} actions={actions}>
      <Loaded from={listed}>
        {() => (
          <>
            <Level subject={name} />
            <div class={versions.length > 0 ? "with-versions" : undefined}>
              <div class="card">
                <Table
                  label="List of versions"
                  rows={versions}
                  columns={columns}
                  keyOf={(row) => row.version}
                  firstRows={10}
                  classOf={(row) => (row === shown ? "selected" : undefined)}
                  empty={<Empty title="The subject has no version.">Check its name. It may have been deleted.</Empty>}
                />
              </div>
              {shown ? (
                <Version
                  shown={shown}
                  loaded={loaded}
                  versions={versions}
                  against={params.against}
                  onChanged={listed.reload}
                />
              ) : (
                versions.length > 0 && <Empty title="The subject has no such version." />
              )}
            </div>
          </>
        )}
      </Loaded>
    </Page>
  );
}
