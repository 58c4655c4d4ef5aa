/** The broker's services over gRPC-Web. */
import { Code, ConnectError, createClient, type Interceptor } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { AccessService } from "../gen/access_pb.js";
import { AdminService } from "../gen/admin_pb.js";
import { ClusterService } from "../gen/cluster_pb.js";
import { ConsumerService } from "../gen/consumer_pb.js";
import { DelayService } from "../gen/delay_pb.js";
import { GroupService } from "../gen/group_pb.js";
import { MirrorService } from "../gen/mirror_pb.js";
import { ProducerService } from "../gen/producer_pb.js";
import { QueueService } from "../gen/queue_pb.js";
import { SchemaService } from "../gen/schema_pb.js";
import { TransactionService } from "../gen/transaction_pb.js";
import { baseUrl, send, Undelivered } from "./transport.js";

/** The event on `window` after a call without a valid credential. Its detail is the broker's message. */
export const LOGIN_NEEDED = "thalweg-login-needed";

const noticeEndedLogin: Interceptor = (next) => (request) =>
  next(request).catch((thrown: unknown) => {
    const { code, rawMessage: detail } = ConnectError.from(thrown);
    if (code === Code.Unauthenticated) dispatchEvent(new CustomEvent(LOGIN_NEEDED, { detail }));
    throw thrown;
  });

const transport = createGrpcWebTransport({ baseUrl, fetch: send, interceptors: [noticeEndedLogin] });

export const access = createClient(AccessService, transport);
export const admin = createClient(AdminService, transport);
export const cluster = createClient(ClusterService, transport);
export const consumer = createClient(ConsumerService, transport);
export const delays = createClient(DelayService, transport);
export const groups = createClient(GroupService, transport);
export const mirrors = createClient(MirrorService, transport);
export const producer = createClient(ProducerService, transport);
export const queues = createClient(QueueService, transport);
export const schemas = createClient(SchemaService, transport);
export const transactions = createClient(TransactionService, transport);

/** Why something has failed. */
export interface Failure {
  kind: "refused" | "missing" | "throttled" | "other";
  message: string;
  /** What to do about it. May be empty. */
  advice: string;
  /** The items that have failed, each with its reason. */
  items?: string[];
}

/** The result for one item of a call, such as a partition. */
interface ItemResult {
  error?: { message: string };
}

/** A call in which some items have failed. */
export class PartlyFailed extends Error {
  constructor(
    message: string,
    readonly items: string[],
  ) {
    super(message);
  }
}

/** One line for each failed item: its name and the reason. */
export function failedItems<T extends ItemResult>(results: T[], nameOf: (result: T) => string): string[] {
  return results.flatMap((result) => (result.error ? [`${nameOf(result)}: ${result.error.message}`] : []));
}

/** Throws if the only item of a call has failed. */
export function checkItem({ results: [result] }: { results: ItemResult[] }): void {
  if (result?.error) throw new Error(result.error.message);
}

/** Begins a message with a capital letter, unless its first word may be a name. */
function sentence(text: string): string {
  const word =
    /^(?:an?|the|this|there|no|too|use|send|call|name|write|topic|partition|group|queues?|broker|pages|only|subject|version|another)(?= )/;
  return text.replace(word, (first) => first.charAt(0).toUpperCase() + first.slice(1));
}

/** The broker's code for what a call has thrown, such as `COORDINATOR_NOT_AVAILABLE`. */
export function errorCodeOf(thrown: unknown): string | null {
  return ConnectError.from(thrown).metadata.get("thalweg-error-code");
}

/** Describes whatever a call has thrown. */
export function toFailure(thrown: unknown): Failure {
  const error = ConnectError.from(thrown);
  const message = sentence(error.rawMessage);
  if (thrown instanceof PartlyFailed) return { kind: "other", message, advice: "", items: thrown.items };
  if (error.cause instanceof Undelivered) return { kind: "other", message, advice: sentence(error.cause.advice) };
  switch (error.code) {
    case Code.PermissionDenied:
      return { kind: "refused", message, advice: "Ask an administrator for this right." };
    case Code.NotFound:
      return { kind: "missing", message, advice: "Check its name. It may have been deleted." };
    default:
      return { kind: error.code === Code.ResourceExhausted ? "throttled" : "other", message, advice: "" };
  }
}
