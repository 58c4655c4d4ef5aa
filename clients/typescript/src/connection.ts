import { setMaxListeners } from "node:events";
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import {
  create,
  type DescMessage,
  type DescMethod,
  type DescMethodUnary,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import type { Attributes } from "@opentelemetry/api";
import { isLoopback, type Link, openLink, type Pems } from "./channel.js";
import type { Duration } from "./duration.js";
import { asThalwegError, copyOf, fromAck, fromStatus, hasCode, ThalwegError } from "./error.js";
import { FailureLog } from "./failure-log.js";
import { Routing } from "./gen/thalweg/v1/common_pb.js";
import type { SubscribeRequestSchema } from "./gen/thalweg/v1/group_pb.js";
import {
  type ProduceRequestSchema,
  type ProduceResponse,
  ProducerService,
  type ProduceStreamAck,
  type ProduceStreamResponse,
} from "./gen/thalweg/v1/producer_pb.js";
import { parse } from "./options.js";
import { serverAttributes } from "./tracing.js";
import { after, backoff, now, sleep, useClock, type WaitOptions, within } from "./waiting.js";

const ATTEMPT_TIMEOUT_MS = 20_000;
/** A call that has failed for this long logs a warning. */
const WARN_AFTER_MS = 3_000;
/** A part of the message with which a broker below version 0.11 refuses ROUTING_ANY_RECENT_BROKER. */
const UNKNOWN_ROUTING = "is not a valid routing";

/** Gets warnings, and the changes of a consumer's partitions. `console` and most logging libraries fit. */
export interface Logger {
  warn(text: string): void;
  info?(text: string): void;
}

/** Options of a client. The files have the same environment variables as in the command line. */
export interface ClientOptions {
  /** Whether to encrypt. Default: true if there is a CA or a certificate. Without a CA, those of Node.js apply. */
  tls?: boolean;
  /** The PEM file of the CAs that sign the brokers' certificates. Default: THALWEG_TLS_CA_FILE. */
  tlsCaFile?: string;
  /** The PEM file of the client's certificate. Default: THALWEG_TLS_CERT_FILE. */
  tlsCertFile?: string;
  /** The PEM file of the key of that certificate. Default: THALWEG_TLS_KEY_FILE. */
  tlsKeyFile?: string;
  /** A token, or a function that returns the current one. It is called for each request, and must not hang. */
  token?: string | (() => string | Promise<string>);
  /** A file with a token, which is read for each request. Default: THALWEG_TOKEN_FILE. */
  tokenFile?: string;
  /**
   * Whether a token may go without TLS to an address that is not loopback. Everyone on the network can then read it.
   * Default: true if THALWEG_ALLOW_PLAINTEXT_CREDENTIALS is `true`.
   */
  allowPlaintextCredentials?: boolean;
  /** The time limit, with retries, for calls about topics, for reads, and for a consumer's last commit. Default 30,000. */
  timeoutMs?: Duration;
  /** Default: warnings go to `console.warn`. */
  logger?: Logger;
}

/** A message to send on a Subscribe stream. */
export type Command = NonNullable<MessageInitShape<typeof SubscribeRequestSchema>["command"]>;

/** A call with streams. */
export type Stream<Input extends DescMessage, Output extends DescMessage> = grpc.ClientDuplexStream<
  MessageInitShape<Input>,
  MessageShape<Output>
>;

/** Controls the retries of a call. */
export interface Control {
  /** Ends the call with CLOSED. */
  signal?: AbortSignal;
  /** Gets each failure that may pass, and may throw it. */
  onRetry?: (cause: ThalwegError) => void;
}

/** Sends all calls to one address, and moves to the next address when that one fails. */
export class Connection {
  readonly timeoutMs: number;
  readonly log: Logger;
  readonly failures: FailureLog;
  /** What the client must close. A producer is here only while it has records, a failure or an open transaction. */
  readonly busy = new Set<{ close(options: WaitOptions): Promise<void>; waitForTopic(topic: string): Promise<void> }>();
  /** The newest failure of any call. */
  lastFailure: ThalwegError | undefined;
  /** The attributes that name the cluster in spans. */
  readonly server: Attributes;
  readonly #addresses: string[];
  readonly #pems: Pems | undefined;
  readonly #token: (() => string | Promise<string>) | undefined;
  readonly #closed = new AbortController();
  #current: Link | undefined;
  /** Whether a broker below version 0.11 has refused a write of `checkedProduce`. */
  #hasOlderBroker = false;
  #stopClock: (() => void) | undefined;

  constructor(addresses: string | readonly string[], given: ClientOptions) {
    if (typeof addresses !== "string" && !Array.isArray(addresses)) {
      throw new TypeError("the first argument has the addresses, or is undefined; the options come second");
    }
    const files = { tlsCaFile: "any", tlsCertFile: "any", tlsKeyFile: "any", tokenFile: "any" } as const;
    const options = parse(given, {
      tls: "boolean",
      ...files,
      token: "any",
      allowPlaintextCredentials: "boolean",
      timeoutMs: "duration",
      logger: "any",
    });
    this.#addresses = (typeof addresses === "string" ? addresses.split(",") : addresses).map((one) => one.trim());
    if (this.#addresses.length === 0 || !this.#addresses.every((one) => /^[^/\s]+:\d+$/.test(one))) {
      throw new TypeError(`each address must be HOST:PORT: "${addresses}"`);
    }
    this.server = serverAttributes(this.#addresses[0] as string);
    this.timeoutMs = options.timeoutMs ?? 30_000;
    this.log = options.logger ?? { warn: (text) => console.warn(`thalweg: ${text}`) };
    this.failures = new FailureLog(this.log);
    this.#pems = readPems(options);
    this.#token = tokenSource(options);
    if (this.#token && !this.#pems) checkPlaintext(this.#addresses, options);
    setMaxListeners(0, this.#closed.signal);
  }

  /** Whether the client refuses new records and transactions. */
  isClosing = false;

  #link(): Link {
    if (this.#closed.signal.aborted) throw new ThalwegError("CLOSED", "the client is closed");
    this.#stopClock ??= useClock();
    this.#current ??= openLink(this.#addresses[0] as string, this.#pems);
    return this.#current;
  }

  /** Returns the headers of a call: one of the library, or one that the application makes with a stub. */
  async #metadata(isStub: boolean): Promise<grpc.Metadata> {
    const metadata = new grpc.Metadata();
    // With this header, a call in which some items fail has a response. So the library must check the error of each item.
    if (!isStub) metadata.set("thalweg-item-errors", "in-response");
    if (!this.#token) return metadata;
    try {
      const token = (await this.#token()).trim();
      if (!/^[!-~]+$/.test(token)) throw new Error("it is empty, or has characters that no token has");
      metadata.set("authorization", `Bearer ${token}`);
      return metadata;
    } catch (cause) {
      // A file or a provider may be unavailable for a moment while the token is renewed.
      throw new ThalwegError("UNAUTHENTICATED", `cannot get the token: ${cause}`, { retriable: true, cause });
    }
  }

  /** Converts the status. Moves to the next address if the fault may be one of this address. */
  failed(link: Link, status: grpc.ServiceError): ThalwegError {
    const error = fromStatus(status, link.name);
    this.lastFailure = copyOf(error);
    if (["CONNECTION_FAILED", "SHUTTING_DOWN"].includes(error.code) && this.#current === link) {
      // A new channel looks the name up again. The running calls of the old one go on.
      link.channel.close();
      this.#current = undefined;
      this.#addresses.push(this.#addresses.shift() as string);
    }
    return error;
  }

  /** Sends further calls to this address. The running calls of the old channel go on. */
  moveTo(address: string): void {
    if (address === this.#addresses[0]) return;
    this.#current?.channel.close();
    this.#current = undefined;
    this.#addresses.push(...this.#addresses.splice(0, this.#addresses.indexOf(address)));
  }

  /** Makes a unary call at all addresses but the current one. Returns the answers until the deadline, by address. */
  async askOthers<Input extends DescMessage, Output extends DescMessage>(
    method: DescMethodUnary<Input, Output>,
    request: MessageInitShape<Input>,
    deadline: number,
  ): Promise<Map<string, MessageShape<Output>>> {
    const payload = serialize(method.input, request);
    const answers = new Map<string, MessageShape<Output>>();
    const ask = async (address: string): Promise<void> => {
      const link = openLink(address, this.#pems);
      try {
        const answer = await this.#attempt(method, payload, deadline, undefined, false, link);
        answers.set(address, fromBinary(method.output, answer));
      } finally {
        link.channel.close();
      }
    };
    await Promise.allSettled(this.#addresses.slice(1).map(ask));
    return answers;
  }

  /** Makes a unary call, and retries it until the deadline. The request must be safe to repeat. */
  async call<Input extends DescMessage, Output extends DescMessage>(
    method: DescMethodUnary<Input, Output>,
    request: MessageInitShape<Input>,
    deadline: number = now() + this.timeoutMs,
    control: Control = {},
  ): Promise<MessageShape<Output>> {
    const payload = serialize(method.input, request);
    const attempt = async (limit: number) =>
      fromBinary(method.output, await this.#attempt(method, payload, limit, control.signal));
    return this.#retry(method, attempt, deadline, control);
  }

  /**
   * Writes with a delay, a condition or message ids, and retries like `call`. A broker below version 0.11 may not know
   * these options, so the request is one that it refuses. From then on, each attempt opens a stream and asks its broker.
   * An earlier call cannot do that, because a proxy may send each call to another broker.
   */
  async checkedProduce(
    produce: MessageInitShape<typeof ProduceRequestSchema>,
    hasIds: boolean,
    deadline: number,
    control: Control,
  ): Promise<ProduceResponse> {
    const method = ProducerService.method.produce;
    const attempt = async (limit: number) => {
      if (!this.#hasOlderBroker) {
        const payload = serialize(method.input, {
          ...create(method.input, produce),
          routing: Routing.ANY_RECENT_BROKER,
        });
        try {
          return fromBinary(method.output, await this.#attempt(method, payload, limit, control.signal));
        } catch (error) {
          if (!hasCode(error, "INVALID_REQUEST") || !String(error).includes(UNKNOWN_ROUTING)) throw error;
          this.#hasOlderBroker = true;
        }
      }
      const payload = serialize(ProducerService.method.produceStream.input, { produce });
      return this.#attemptOnStream(payload, hasIds, limit, control.signal);
    };
    return this.#retry(method, attempt, deadline, control);
  }

  async #retry<T>(
    method: Named,
    attempt: (deadline: number) => Promise<T>,
    deadline: number,
    { signal, onRetry }: Control,
  ): Promise<T> {
    let warnAt = now() + WARN_AFTER_MS;
    let cause: ThalwegError | undefined;
    for (let failures = 1; ; failures++) {
      try {
        return await attempt(Math.min(deadline, now() + ATTEMPT_TIMEOUT_MS));
      } catch (thrown) {
        const error = asThalwegError(thrown);
        const maybeWritten = error.maybeWritten || (cause?.maybeWritten ?? false);
        // An attempt that only ran out of time tells less than the one before.
        cause = cause && error.retriable && now() >= deadline - 10 ? cause : error;
        cause.maybeWritten = maybeWritten;
        if (cause.retriable) onRetry?.(cause);
        const pause = backoff(failures);
        if (!cause.retriable || now() + pause >= deadline) throw cause;
        if (now() > warnAt) {
          warnAt = Number.POSITIVE_INFINITY;
          this.log.warn(`${method.name} fails; retrying: ${cause.message}`);
        }
        await sleep(pause, this.#closed.signal, signal);
      }
    }
  }

  /** Makes the unary call of a stub, without retries. */
  async callOnce(method: DescMethod, request: MessageInitShape<DescMessage>, deadline: number): Promise<unknown> {
    return fromBinary(
      method.output,
      await this.#attempt(method, serialize(method.input, request), deadline, undefined, true),
    );
  }

  async #metadataUntil(deadline: number, isStub = false): Promise<grpc.Metadata> {
    const slow = () =>
      new ThalwegError("UNAUTHENTICATED", "the token's function has not returned", { retriable: true });
    const metadata = this.#metadata(isStub);
    return this.#token ? within(metadata, { timeoutMs: deadline - now() }, slow) : metadata;
  }

  async #attemptOnStream(
    payload: Buffer,
    hasIds: boolean,
    deadline: number,
    signal?: AbortSignal,
  ): Promise<ProduceResponse> {
    const metadata = await this.#metadataUntil(deadline);
    if (signal?.aborted) throw new ThalwegError("CLOSED", "the call was cancelled");
    const [link, method] = [this.#link(), ProducerService.method.produceStream];
    const stream = link.channel.makeBidiStreamRequest(
      path(method),
      (bytes: Buffer) => bytes,
      (bytes) => fromBinary(method.output, bytes),
      metadata,
      { deadline: Date.now() + deadline - now() },
    );
    let failure: ThalwegError | undefined;
    let outcome: ProduceStreamAck["outcome"] | undefined;
    let isSent = false;
    const forget = after(Number.POSITIVE_INFINITY, [signal, this.#closed.signal], () => {
      failure ??= new ThalwegError("CLOSED", "the call was cancelled");
      stream.cancel();
    });
    stream.on("data", ({ event }: ProduceStreamResponse) => {
      if (event.case === "ack") outcome = event.value.outcome;
      if (event.case !== "opened") return;
      isSent = hasIds ? event.value.acceptsMessageIds : event.value.acceptsDelaysAndConditions;
      if (isSent) stream.write(payload);
      else if (hasIds) failure = new ThalwegError("UNSUPPORTED", "message ids need a broker of version 0.11");
      else failure = new ThalwegError("UNSUPPORTED", "delays and expected offsets need a broker of version 0.10");
      stream.end();
    });
    // A stream that is not read to its end is reset, and servers limit the rate of resets.
    await new Promise<void>((resolve) => {
      stream.on("end", resolve).on("error", (status: grpc.ServiceError) => {
        failure ??= this.failed(link, status);
        resolve();
      });
    });
    forget();
    if (outcome?.case === "response") return outcome.value;
    if (outcome?.case === "error") throw fromAck(outcome.value);
    failure ??= new ThalwegError("CONNECTION_FAILED", `${link.name}: the stream has ended`, { retriable: true });
    throw Object.assign(failure, { maybeWritten: isSent });
  }

  async #attempt(
    method: Named,
    payload: Buffer,
    deadline: number,
    signal?: AbortSignal,
    isStub = false,
    otherLink?: Link,
  ): Promise<Buffer> {
    const metadata = await this.#metadataUntil(deadline, isStub);
    if (signal?.aborted) throw new ThalwegError("CLOSED", "the call was cancelled");
    const link = otherLink ?? this.#link();
    const options = { deadline: Date.now() + deadline - now() };
    const unchanged = (bytes: Buffer): Buffer => bytes;
    return new Promise((resolve, reject) => {
      let isCancelled = false;
      const call = link.channel.makeUnaryRequest(
        path(method),
        unchanged,
        unchanged,
        payload,
        metadata,
        options,
        (status, answer) => {
          forget();
          if (!status) resolve(answer as Buffer);
          else if (isCancelled) reject(new ThalwegError("CLOSED", "the call was cancelled", { maybeWritten: true }));
          else reject(Object.assign(this.failed(link, status), isStub && { cause: status }));
        },
      );
      const forget = after(Number.POSITIVE_INFINITY, [signal, this.#closed.signal], () => {
        isCancelled = true;
        call.cancel();
      });
    });
  }

  /** Opens a call with streams. */
  async stream<Input extends DescMessage, Output extends DescMessage>(
    method: Named & { input: Input; output: Output },
    isStub = false,
  ): Promise<[Link, Stream<Input, Output>]> {
    const metadata = await this.#metadata(isStub);
    const link = this.#link();
    const stream = link.channel.makeBidiStreamRequest(
      path(method),
      (request: MessageInitShape<Input>) => serialize(method.input, request),
      (bytes) => fromBinary(method.output, bytes),
      metadata,
    );
    stream.on(
      "status",
      after(Number.POSITIVE_INFINITY, [this.#closed.signal], () => stream.cancel()),
    );
    return [link, stream];
  }

  /** Closes the connections, and ends the running calls. Later calls fail. */
  close(): void {
    if (this.#closed.signal.aborted) return;
    this.#closed.abort();
    this.#current?.channel.close();
    this.#stopClock?.();
    this.failures.flush();
  }
}

type Named = Pick<DescMethod, "name" | "parent">;

function path(method: Named): string {
  return `/${method.parent.typeName}/${method.name}`;
}

function serialize<Schema extends DescMessage>(schema: Schema, message: MessageInitShape<Schema>): Buffer {
  const bytes = toBinary(schema, create(schema, message));
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Decodes a text file, also if it was saved on Windows. */
function decodeText(bytes: Buffer): string {
  return new TextDecoder(bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8").decode(bytes);
}

/** Returns undefined for a client without TLS. */
function readPems(options: ClientOptions): Pems | undefined {
  const pem = (path: string | undefined): Buffer | null => {
    if (!path) return null;
    const text = decodeText(readFileSync(path));
    if (!text.includes("-----BEGIN ")) throw new TypeError(`${path} is not a PEM file`);
    return Buffer.from(text);
  };
  if (options.tls === false) {
    if (options.tlsCaFile || options.tlsCertFile || options.tlsKeyFile) {
      throw new TypeError("files for TLS have no effect with tls: false");
    }
    return undefined;
  }
  const ca = pem(options.tlsCaFile ?? process.env.THALWEG_TLS_CA_FILE);
  const certificate = pem(options.tlsCertFile ?? process.env.THALWEG_TLS_CERT_FILE);
  const key = pem(options.tlsKeyFile ?? process.env.THALWEG_TLS_KEY_FILE);
  if (!certificate !== !key) throw new TypeError("a certificate needs both tlsCertFile and tlsKeyFile");
  const pems: Pems = [ca, key, certificate];
  if (!(ca || key || options.tls)) return undefined;
  // A key that does not fit fails here, and not at the first call.
  grpc.credentials.createSsl(...pems);
  return pems;
}

/** Refuses to send a token over a network without TLS, unless the application allows that. */
function checkPlaintext(addresses: string[], { allowPlaintextCredentials }: ClientOptions): void {
  const remote = addresses.find((one) => !isLoopback(one));
  if (remote && !(allowPlaintextCredentials ?? process.env.THALWEG_ALLOW_PLAINTEXT_CREDENTIALS === "true")) {
    throw new TypeError(
      `without TLS, everyone on the network to ${remote} could read the token; set tls or tlsCaFile, ` +
        "or accept that with allowPlaintextCredentials or THALWEG_ALLOW_PLAINTEXT_CREDENTIALS=true",
    );
  }
}

function tokenSource({ token, tokenFile }: ClientOptions): (() => string | Promise<string>) | undefined {
  if (token && tokenFile) throw new TypeError("give either token or tokenFile");
  if (token) return typeof token === "string" ? () => token : token;
  const path = tokenFile ?? process.env.THALWEG_TOKEN_FILE;
  if (!path) return undefined;
  // A wrong path fails here, and not after the retries of the first call.
  readFileSync(path);
  return async () => decodeText(await readFile(path));
}
