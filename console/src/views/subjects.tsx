/** The list of subjects, and the schema with an id. */
import type { JSX } from "preact";
import type { SchemaVersion } from "../../gen/schema_pb.js";
import { schemas } from "../api.js";
import { plural } from "../format.js";
import { useLoad } from "../load.js";
import { href, type Params, setParams } from "../route.js";
import { formatName, listVersions, subjectHref } from "../schema.js";
import { FilteredEmpty } from "../ui/filtered.js";
import { Opener } from "../ui/form.js";
import { Badge, Card, Empty, Loaded, Name, Page } from "../ui/parts.js";
import { type Column, Pages, Search, Table } from "../ui/table.js";
import { Level } from "./level.js";
import { RegisterDialog } from "./register.js";
import { SchemaBody } from "./schema.js";

const PAGE_SIZE = 50;
/** The time between two loads of all subjects, in milliseconds. The list can have megabytes. */
const LIST_MS = 30_000;

/** The cell with the name of a subject. */
function subjectLink({ subject, isDeleted }: SchemaVersion, version?: number): JSX.Element {
  return (
    <>
      <a class="row-link" href={subjectHref(subject, version)}>
        <Name text={subject} />
      </a>{" "}
      {isDeleted && <Badge tone="warning">Deleted</Badge>}
    </>
  );
}

const COLUMNS: Column<SchemaVersion>[] = [
  ["Subject", (row) => subjectLink(row), "name"],
  ["Format", (row) => formatName(row.schema?.format)],
  ["Version", (row) => row.version, "number"],
  ["Schema id", (row) => row.id, "number wide-only"],
];

/** The view of all subjects. The broker can search only for a prefix, so the page loads all names and searches them. */
export function Subjects({ params }: { params: Params }): JSX.Element {
  const { q = "", after = "", deleted = "" } = params;
  const all = useLoad(deleted, (call) => listVersions({ latestOnly: true, includeDeleted: !!deleted }, call), LIST_MS);
  const wanted = q.trim().toLowerCase();
  const matches = all.value?.filter(({ subject }) => subject.toLowerCase().includes(wanted)) ?? [];
  const first = Math.max(0, Number(after) || 0);
  const end = first + PAGE_SIZE;
  const empty =
    q || after ? (
      <Empty title="No subject matches." />
    ) : (
      <FilteredEmpty by="SUBJECT" title="There is no subject yet.">
        Register a schema, or let a serializer do it.
      </FilteredEmpty>
    );
  // The right depends on the name, so the check in the dialog tells about it.
  const register = (
    <Opener label="Register schema" kind="primary" dialog={(close) => <RegisterDialog close={close} />} />
  );
  return (
    <Page title="Schemas" actions={register}>
      <Level subject="" />
      <div class="card">
        <div class="toolbar">
          <Search label="Search subjects" value={q} takesFocus />
          <label class="tick">
            <input
              type="checkbox"
              checked={!!deleted}
              onChange={(event) => setParams({ deleted: event.currentTarget.checked ? "1" : "", after: "" })}
            />
            With deleted subjects
          </label>
          {all.value && <span class="muted">{plural(matches.length, "subject")}</span>}
        </div>
        <Loaded from={all}>
          {() => (
            <Table
              label="List of subjects"
              rows={matches.slice(first, end)}
              columns={COLUMNS}
              keyOf={(row) => row.subject}
              empty={empty}
            />
          )}
        </Loaded>
        <Pages after={after} next={matches.length > end ? `${end}` : ""} />
      </div>
    </Page>
  );
}

/** The view of the schema that a record names, with the versions that have it. */
export function SchemaById({ id }: { id: number }): JSX.Element {
  const found = useLoad(`${id}`, async (call) => (await schemas.getSchema({ id }, call)).schema, 0);
  const versions = useLoad(`${id}`, (call) => listVersions({ id, includeDeleted: true }, call), LIST_MS);
  const columns: Column<SchemaVersion>[] = [
    ["Subject", (row) => subjectLink(row, row.version), "name"],
    ["Version", (row) => row.version, "number"],
  ];
  return (
    <Page title={`Schema ${id}`} parent={{ title: "Schemas", href: href(["schemas"]) }}>
      <Loaded from={found}>
        {(schema) =>
          schema && (
            <>
              <Card title="Subjects">
                <Loaded from={versions}>
                  {(rows) => (
                    <Table
                      label="List of subjects"
                      rows={rows}
                      columns={columns}
                      keyOf={(row) => `${row.subject} ${row.version}`}
                      firstRows={5}
                      empty={<Empty title="You may read none of its subjects." />}
                    />
                  )}
                </Loaded>
              </Card>
              <Card title={formatName(schema.format)}>
                <div class="record-body schema">
                  <SchemaBody schema={schema} />
                </div>
              </Card>
            </>
          )
        }
      </Loaded>
    </Page>
  );
}
