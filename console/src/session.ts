/** The login. Its token is in a cookie. The page remembers only when it expires, to tell why it has ended. */
import { Code, ConnectError } from "@connectrpc/connect";
import type { DescribeCallerResponse } from "../gen/access_pb.js";
import { access } from "./api.js";
import { localTime } from "./format.js";
import { baseUrl, send } from "./transport.js";

const EXPIRY_KEY = `thalweg-login-expires ${baseUrl}`;

/** The browser's storage, unless the user has turned it off. */
export function storage(): Storage | undefined {
  try {
    return localStorage;
  } catch {
    return undefined;
  }
}

/** Asks who the user is. */
export async function describeCaller(options?: { signal: AbortSignal }): Promise<DescribeCallerResponse> {
  const caller = await access.describeCaller({}, options);
  const expiresAt = Date.now() + Number(caller.expiresInMs ?? Number.POSITIVE_INFINITY);
  if (caller.principal) storage()?.setItem(EXPIRY_KEY, `${expiresAt}`);
  return caller;
}

/** Why the login has ended, from the broker's `message`. Empty if there was none. */
export function whyEnded(message: string, wasLoggedIn: boolean): string {
  const expiresAt = Number(storage()?.getItem(EXPIRY_KEY) ?? Number.NaN);
  if (!message.startsWith("the token")) {
    return wasLoggedIn ? "You have logged out in another tab, or the browser has removed its cookie." : "";
  }
  if (expiresAt <= Date.now()) return `It has expired at ${localTime(expiresAt)}.`;
  if (expiresAt > Date.now() && message.includes("revoked")) {
    return "It was ended before its time: the password was changed or removed, or the token was revoked.";
  }
  return `The broker says: ${message}.`;
}

/** Logs in with a user and a password, or with a token. */
export async function logIn(credential: { user: string; password: string } | { token: string }): Promise<void> {
  // A large token needs several cookies, and a proxy may accept only one in an answer.
  for (let [part, parts] = [0, 1]; part < parts; part++) {
    const answer = await send(`${baseUrl}session?part=${part}`, { method: "POST", body: JSON.stringify(credential) });
    parts = (await answer.json()).parts ?? 1;
  }
  try {
    await describeCaller();
  } catch (error) {
    if (ConnectError.from(error).code !== Code.Unauthenticated) throw error;
    throw new Error("The credential is valid, but its cookie has not come back. Allow cookies here and in the proxy.");
  }
}

/** Ends the login. */
export async function logOut(): Promise<void> {
  storage()?.removeItem(EXPIRY_KEY);
  await send(`${baseUrl}session`, { method: "DELETE" });
}
