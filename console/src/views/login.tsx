/** The login, for a cluster with access control. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { href } from "../route.js";
import { logIn } from "../session.js";
import { Field, Form, type Values } from "../ui/form.js";
import { Banner } from "../ui/parts.js";

async function submit({ user = "", password = "", token }: Values): Promise<void> {
  await logIn(token === undefined ? { user, password } : { token });
  if (location.hash === href(["login"])) location.replace(href([]));
  // Nothing of the previous user stays in the page.
  location.reload();
}

/** Asks for a password or a token. The view in the address bar opens afterwards. `ended` says why a login has ended. */
export function Login({ ended }: { ended: string }): JSX.Element {
  const [hasToken, setHasToken] = useState(false);
  return (
    <main class="login">
      <div class="card">
        <img src="icon.svg" alt="" width="40" height="40" />
        <h1>Log in to Thalweg</h1>
        {ended && <Banner tone="neutral" state="Your login has ended." next={ended} />}
        {!isSecureContext && (
          <Banner tone="warning" state="This connection is not encrypted." next="Others can read what you type." />
        )}
        <Form key={hasToken} submit="Log in" onSubmit={submit}>
          {hasToken ? (
            <Field label="Token" hint="From thalweg token create, from your identity provider, or the administrator's.">
              <input name="token" type="password" autocomplete="off" required />
            </Field>
          ) : (
            <>
              <Field label="User">
                <input name="user" autocomplete="username" autocapitalize="none" required />
              </Field>
              <Field label="Password">
                <input name="password" type="password" autocomplete="current-password" required />
              </Field>
            </>
          )}
        </Form>
        <button type="button" class="link" onClick={() => setHasToken(!hasToken)}>
          {hasToken ? "Use a password instead" : "Use a token instead"}
        </button>
      </div>
    </main>
  );
}
