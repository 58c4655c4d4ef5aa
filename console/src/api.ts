/** The broker's services over gRPC-Web, and the login. */
import { Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { AccessService } from "../gen/access_pb.js";
import { AdminService } from "../gen/admin_pb.js";
import { ClusterService } from "../gen/cluster_pb.js";
import { ConsumerService } from "../gen/consumer_pb.js";
import { GroupService } from "../gen/group_pb.js";
import { ProducerService } from "../gen/producer_pb.js";
import { TransactionService } from "../gen/transaction_pb.js";

/** The event on `window` after a call without a valid credential. */
export const LOGIN_NEEDED = "thalweg-login-needed";

const noticeEndedLogin: Interceptor = (next) => (request) =>
  next(request).catch((error: unknown) => {
    if (ConnectError.from(error).code === Code.Unauthenticated) dispatchEvent(new Event(LOGIN_NEEDED));
    throw error;
  });

// Relative to the page, so that a proxy can serve it under a path.
const baseUrl = new URL(".", location.href).href;
const transport = createGrpcWebTransport({ baseUrl, interceptors: [noticeEndedLogin] });

export const access = createClient(AccessService, transport);
export const admin = createClient(AdminService, transport);
export const cluster = createClient(ClusterService, transport);
export const consumer = createClient(ConsumerService, transport);
export const groups = createClient(GroupService, transport);
export const producer = createClient(ProducerService, transport);
export const transactions = createClient(TransactionService, transport);

/** Why something has failed. */
export interface Failure {
  kind: "refused" | "missing" | "unreachable" | "other";
  message: string;
}

/** Describes whatever a call has thrown. */
export function toFailure(thrown: unknown): Failure {
  const error = ConnectError.from(thrown);
  if (error.cause instanceof TypeError) {
    return { kind: "unreachable", message: "The broker that serves this page does not answer." };
  }
  const message = error.rawMessage.replace(/^[a-z](?=[a-z]*[ :,])/, (letter) => letter.toUpperCase());
  if (error.code === Code.PermissionDenied) return { kind: "refused", message };
  return { kind: error.code === Code.NotFound ? "missing" : "other", message };
}

/** Logs in with a user and a password, or with a token. The broker puts the token into a cookie. */
export function logIn(credential: { user: string; password: string } | { token: string }): Promise<void> {
  return callSession("POST", JSON.stringify(credential));
}

/** Ends the login. */
export function logOut(): Promise<void> {
  return callSession("DELETE");
}

async function callSession(method: string, body?: string): Promise<void> {
  const response = await fetch(`${baseUrl}session`, { method, body, headers: { "content-type": "application/json" } });
  if (!response.ok) throw new Error((await response.json()).error.message);
}
