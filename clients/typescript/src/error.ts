import { types } from "node:util";
import { type ServiceError, status } from "@grpc/grpc-js";
import { type DurationFields, fromFields } from "./duration.js";
import { ErrorCode, type Error as ErrorField } from "./gen/thalweg/v1/common_pb.js";

/** A failure that a server reported, or one of the client. */
export class ThalwegError extends Error {
  override readonly name = "ThalwegError";
  /**
   * A server's error code, such as UNKNOWN_TOPIC. The client's own codes are CONNECTION_FAILED, BUFFER_FULL,
   * HANDLER_FAILED, JOB_TIMED_OUT, TABLE_FULL, WAIT_TIMED_OUT and CLOSED.
   */
  readonly code: string;
  /** Whether the same operation may succeed later. The client has already retried until its time limit. */
  retriable: boolean;
  /** Whether a write or a commit may have happened. Repeating it can then write records twice. */
  maybeWritten: boolean;

  constructor(code: string, text: string, more: { retriable?: boolean; maybeWritten?: boolean; cause?: unknown } = {}) {
    super(`${code}: ${text}`, "cause" in more ? { cause: more.cause } : undefined);
    this.code = code;
    this.retriable = more.retriable ?? false;
    this.maybeWritten = more.maybeWritten ?? false;
  }
}

/** The error OFFSET_CONFLICT: the partition does not end at the expected offset, and nothing was written. */
export class OffsetConflict extends ThalwegError {
  /** The offset that the partition's next record gets. */
  readonly endOffset: number;
  /** Whether the partition is too short, or the records in the way belong to an open transaction. */
  readonly mayFitLater: boolean;

  constructor(text: string, endOffset: number, mayFitLater = false, maybeWritten = false) {
    super("OFFSET_CONFLICT", text, { maybeWritten });
    this.endOffset = endOffset;
    this.mayFitLater = mayFitLater;
  }
}

/** Returns the error of a message that the client refuses. */
export function invalid(text: string): ThalwegError {
  return new ThalwegError("INVALID_REQUEST", text);
}

/** Throw it in a handler if further attempts cannot succeed, for example because the record is malformed. */
export class PermanentError extends Error {
  override readonly name: string = "PermanentError";
  /** @internal A program can have two copies of this class: one from `import`, and one from `require`. */
  readonly isPermanentForThalweg = true;
}

/** Throw it in the handler of a queue to make the record dead at once. The argument is the reason. */
export class Reject extends PermanentError {
  override readonly name: string = "Reject";
}

/** Throw it in the handler of a queue to choose the pause before the next delivery. This delivery counts. */
export class Retry extends Error {
  override readonly name: string = "Retry";
  /** The pause, up to a day. */
  readonly delayMs: number;
  /** @internal See `isPermanentForThalweg`. */
  readonly isRetryForThalweg = true;
  /** @internal Whether the delivery does not count. */
  readonly isSnooze: boolean = false;

  /** @param delay The pause with its unit, such as `{ seconds: 30 }`. */
  constructor(delay: DurationFields, reason = "the handler has asked for a retry") {
    super(reason);
    if (typeof delay !== "object" || delay === null) {
      throw new TypeError(`the delay needs a unit, as in { seconds: 30 }, not ${delay}`);
    }
    this.delayMs = fromFields("the delay", delay);
  }
}

/** Like `Retry`, but this delivery does not count. Use it for a job that is too early, or over a rate limit. */
export class Snooze extends Retry {
  override readonly name: string = "Snooze";
  /** @internal */
  override readonly isSnooze = true;

  constructor(delay: DurationFields) {
    super(delay, "the handler has snoozed the job");
  }
}

/** Returns an equal error that the caller may change. */
export function copyOf(error: ThalwegError): ThalwegError {
  const { code, retriable, maybeWritten, cause } = error;
  const text = error.message.slice(code.length + 2);
  if (error instanceof OffsetConflict)
    return new OffsetConflict(text, error.endOffset, error.mayFitLater, maybeWritten);
  return new ThalwegError(code, text, {
    retriable,
    maybeWritten,
    ...(cause ? { cause } : {}),
  });
}

/** The codes of a member that has lost its place in the group, or a partition. */
export const NOT_A_MEMBER = ["UNKNOWN_MEMBER", "FENCED_MEMBER_EPOCH", "STALE_MEMBER_EPOCH"];

/** Whether the error has one of the codes. */
export function hasCode(error: unknown, ...codes: string[]): boolean {
  return error instanceof ThalwegError && codes.includes(error.code);
}

/** Whether the operation may succeed later. */
export function isRetriable(error: unknown): boolean {
  return error instanceof ThalwegError && error.retriable;
}

/** Converts anything that was thrown. Other errors come from arguments that cannot be encoded. */
export function asThalwegError(error: unknown): ThalwegError {
  return error instanceof ThalwegError ? error : new ThalwegError("INVALID_REQUEST", String(error), { cause: error });
}

/** Converts a failed call. A status without a code of Thalweg comes from the network or from a proxy. */
export function fromStatus(failure: ServiceError, address: string): ThalwegError {
  const trailer = (name: string): string => failure.metadata?.get(`thalweg-${name}`).join("") ?? "";
  const code = trailer("error-code");
  if (trailer("other-cluster")) {
    const text = `${address} belongs to another cluster; if yours was replaced, restart the client`;
    return new ThalwegError("CONNECTION_FAILED", text, { retriable: true });
  }
  if (trailer("end-offset")) {
    return new OffsetConflict(failure.details, Number(trailer("end-offset")), trailer("may-fit-later") === "true");
  }
  if (code) {
    const flags = { retriable: trailer("retriable") === "true", maybeWritten: trailer("maybe-written") === "true" };
    return new ThalwegError(code, failure.details, flags);
  }
  const text = `${address}: ${status[failure.code]}: ${failure.details}`;
  return new ThalwegError("CONNECTION_FAILED", text, { retriable: true, maybeWritten: true });
}

/** Converts an error that is a field of an answer. */
export function fromField(error: ErrorField): ThalwegError {
  if (error.code === ErrorCode.OFFSET_CONFLICT) {
    return new OffsetConflict(error.message, Number(error.endOffset), error.mayFitLater);
  }
  return new ThalwegError(ErrorCode[error.code] ?? String(error.code), error.message, { retriable: error.retriable });
}

/** Refuses the result of a function with `yield`, none of whose code has run. Its record would be committed. */
export function checkFinished(result: unknown): void {
  if (types.isGeneratorObject(result))
    throw new TypeError("the handler has `yield`, so calling it runs none of its code");
}

/** Refuses what cannot run. It would count as a failure of each record, or as a success. */
export function checkHandler(handler: unknown): void {
  if (typeof handler !== "function") throw new TypeError(`the handler must be a function, not ${typeof handler}`);
  if (types.isGeneratorFunction(handler))
    throw new TypeError("the handler has `yield`, so calling it runs none of its code");
}
