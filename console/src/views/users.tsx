/** The users with their passwords and roles, and their changes. */
import type { JSX } from "preact";
import type { UserDescription } from "../../gen/access_pb.js";
import { access } from "../api.js";
import { plural } from "../format.js";
import { useLoad } from "../load.js";
import { MANAGE_ACCESS, principalOf } from "../rights.js";
import { type Closable, Dialog, Field, Tick, useActions, type Values } from "../ui/form.js";
import { Ago, Card, Empty, Loaded, Name, None } from "../ui/parts.js";
import { type Column, Table } from "../ui/table.js";

/** What a list of the view gets: the test of its search field. */
export interface ListProps {
  matches: (text: string) => boolean;
}

/** A principal that has a password, a role or a token. */
interface User {
  principal: string;
  password?: UserDescription;
  roles: string[];
  tokens: number;
}

interface UserProps extends Closable {
  user: User;
  onDone: () => void;
}

async function listUsers(call: { signal: AbortSignal }): Promise<User[]> {
  const [{ users }, { members }, { tokens }] = await Promise.all([
    access.listUsers({}, call),
    access.listRoles({}, call),
    access.listTokens({}, call),
  ]);
  const all = new Map<string, User>();
  const of = ({ principal }: { principal: string }): User => {
    const user = all.get(principal) ?? { principal, roles: [], tokens: 0 };
    all.set(principal, user);
    return user;
  };
  for (const user of users) of(user).password = user;
  for (const member of members) of(member).roles.push(member.role);
  for (const token of tokens) of(token).tokens += Number(!token.isLogin);
  return [...all.values()].sort((one, other) => (one.principal < other.principal ? -1 : 1));
}

/** Creates a user, or sets the password of one. */
function PasswordDialog({ user, onDone, close }: Omit<UserProps, "user"> & { user?: User }): JSX.Element {
  const save = async ({ name, password, scram }: Values): Promise<string> => {
    const request = { principal: user?.principal ?? principalOf(name), password, scram: !!scram };
    await (user?.password ? access.setPassword(request) : access.createUser(request));
    onDone();
    return user
      ? `Set the password of ${request.principal}.`
      : `Created ${request.principal}. Rules give it its rights.`;
  };
  return (
    <Dialog
      title={user ? `Set the password of ${user.principal}` : "Create a user"}
      submit={user ? "Save" : "Create"}
      onSubmit={save}
      close={close}
    >
      {!user && (
        <Field label="Name">
          <input name="name" required autocomplete="off" autocapitalize="none" />
        </Field>
      )}
      <Field label="New password" hint={`At least 8 characters.${user?.password ? " The user's logins end." : ""}`}>
        <input name="password" type="password" required autocomplete="new-password" />
      </Field>
      <Tick name="scram" label="Kafka's clients may log in with SCRAM" isOn={!!user?.password?.scram.length} />
    </Dialog>
  );
}

function RolesDialog({ user: { principal, roles }, onDone, close }: UserProps): JSX.Element {
  const save = async (values: Values): Promise<string> => {
    const lines = values.roles?.split("\n") ?? [];
    const wanted = lines.map((line) => line.trim().replace(/^role:/, "")).filter(Boolean);
    const without = (some: string[], others: string[]) =>
      some.filter((role) => !others.includes(role)).map((role) => ({ role, principal }));
    const [add, remove] = [without(wanted, roles), without(roles, wanted)];
    if (add.length + remove.length > 0) await access.alterRoles({ add, remove });
    onDone();
    return `Saved the roles of ${principal}.`;
  };
  return (
    <Dialog title={`Change the roles of ${principal}`} submit="Save" onSubmit={save} close={close}>
      <Field label="Roles" hint="One in each line. A rule for role:NAME applies to all who have that role.">
        <textarea name="roles" rows={4} spellcheck={false} defaultValue={roles.join("\n")} />
      </Field>
    </Dialog>
  );
}

function DeleteDialog({ user: { principal }, onDone, close }: UserProps): JSX.Element {
  const remove = async (): Promise<string> => {
    // The tokens go first, so that the user stays in the list and can be deleted again after a failure.
    const tokens = (await access.listTokens({ principal })).tokens.filter((token) => !token.isLogin);
    for (const { id } of tokens) await access.deleteToken({ id });
    await access.deleteUser({ principal });
    onDone();
    return `Deleted the password and ${plural(tokens.length, "token")} of ${principal}.`;
  };
  return (
    <Dialog title={`Delete ${principal}`} submit="Delete" isDangerous onSubmit={remove} close={close}>
      <p>The user loses its password and its tokens, and its logins end. Its roles and its rules stay.</p>
    </Dialog>
  );
}

/** The list of users. */
export function Users({ matches }: ListProps): JSX.Element {
  const listed = useLoad("users", listUsers, 10_000);
  const [action, onDone] = [useActions(MANAGE_ACCESS), listed.reload];
  const actions = (user: User): JSX.Element => {
    const button = (label: string, Opened: (props: UserProps) => JSX.Element): JSX.Element =>
      action({
        label,
        subject: user.principal,
        dialog: (close) => <Opened user={user} onDone={onDone} close={close} />,
      });
    return (
      <>
        {user.password && button("Delete", DeleteDialog)}{" "}
        {user.principal.startsWith("user:") && button("Password", PasswordDialog)} {button("Roles", RolesDialog)}
      </>
    );
  };
  const columns: Column<User>[] = [
    [
      "User",
      (user) => (
        <strong>
          <Name text={user.principal} />
        </strong>
      ),
      "name",
    ],
    ["Roles", ({ roles }) => (roles.length > 0 ? <Name text={roles.join(", ")} /> : <None />), "name"],
    ["Password set", (user) => <Ago ms={user.password?.passwordSetAtMs} />, "number wide-only"],
    ["Tokens", (user) => user.tokens, "number wide-only"],
    ["Actions", actions, "actions-cell"],
  ];
  return (
    <Card
      title="Users"
      actions={action({ label: "Create user", dialog: (close) => <PasswordDialog onDone={onDone} close={close} /> })}
    >
      <Loaded from={listed}>
        {(users) => (
          <Table
            label="List of users"
            rows={users.filter((user) => matches(user.principal))}
            columns={columns}
            keyOf={(user) => user.principal}
            firstRows={20}
            empty={<Empty title={users.length > 0 ? "No user matches." : "There is no user yet."} />}
          />
        )}
      </Loaded>
    </Card>
  );
}
