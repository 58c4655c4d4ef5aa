import { setMaxListeners } from "node:events";
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { clearTimeout, setTimeout } from "node:timers";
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
import { asThalwegError, copyOf, fromStatus, hasCode, ThalwegError } from "./error.js";
import { FailureLog } from "./failure-log.js";
import { ClusterService, type MetadataResponse } from "./gen/thalweg/v1/cluster_pb.js";
import type { SubscribeRequestSchema } from "./gen/thalweg/v1/group_pb.js";
import { parse } from "./options.js";
import { serverAttributes } from "./tracing.js";
import { after, backoff, now, sleep, useClock, type WaitOptions, within } from "./waiting.js";

const ATTEMPT_TIMEOUT_MS = 20_000;
/** A call that has failed for this long logs a warning. */
const WARN_AFTER_MS = 3_000;
/** The time between two lookups of the brokers, the time after a failure, and the time limit of a lookup. */
const LOOKUP_INTERVAL_MS = 5_000;
const LOOKUP_AFTER_FAILURE_MS = 100;
const LOOKUP_TIMEOUT_MS = 2_000;
/** The most brokers that one lookup asks. */
const LOOKUP_BROKERS = 8;
/** No topic can have this name, so the answer has only the brokers. */
const NO_TOPIC = "(none)";
/** With this header, a broker of another cluster refuses the call. */
const CLUSTER_ID = "thalweg-cluster-id";
const ADDRESS = /^[^/\s]+:\d+$/;
/** The codes of failures after which another address may serve the call. */
const ADDRESS_FAULTS = ["CONNECTION_FAILED", "SHUTTING_DOWN"];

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
  /** The time limit, with retries, for calls about topics, the start of a read, and a last commit. Default 30,000. */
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

/**
 * Sends all calls to one address, and moves to the next address when that one fails. It also looks up the cluster's
 * brokers. If no configured address answers, it moves to a broker that does.
 */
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
  /** Whether the token may only go to loopback addresses. */
  readonly #needsLoopback: boolean;
  #address: string;
  #current: Link | undefined;
  /** Empty until a broker has answered. */
  #clusterId = "";
  /** The address at which the cluster has last answered a lookup. */
  #lastAnswered: string;
  /** The advertised addresses that the client may use. */
  #brokers: string[] = [];
  /** The next lookup. Undefined before the first call. */
  #lookup: { at: number; timer: NodeJS.Timeout } | "running" | undefined;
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
    const list: readonly string[] = typeof addresses === "string" ? addresses.split(",") : addresses;
    this.#addresses = [...new Set(list.map((one) => one.trim()))];
    if (this.#addresses.length === 0 || !this.#addresses.every((one) => ADDRESS.test(one))) {
      throw new TypeError(`each address must be HOST:PORT: "${addresses}"`);
    }
    this.#address = this.#addresses[0] as string;
    this.#lastAnswered = this.#address;
    this.server = serverAttributes(this.#address);
    this.timeoutMs = options.timeoutMs ?? 30_000;
    this.log = options.logger ?? { warn: (text) => console.warn(`thalweg: ${text}`) };
    this.failures = new FailureLog(this.log);
    this.#pems = readPems(options);
    this.#token = tokenSource(options);
    const byVariable = process.env.THALWEG_ALLOW_PLAINTEXT_CREDENTIALS === "true";
    this.#needsLoopback = Boolean(this.#token) && !this.#pems && !(options.allowPlaintextCredentials ?? byVariable);
    if (this.#needsLoopback) checkLoopback(this.#addresses);
    setMaxListeners(0, this.#closed.signal);
  }

  /** Whether the client refuses new records and transactions. */
  isClosing = false;

  #link(): Link {
    if (this.#closed.signal.aborted) throw new ThalwegError("CLOSED", "the client is closed");
    this.#stopClock ??= useClock();
    this.#current ??= openLink(this.#address, this.#pems);
    if (!this.#lookup) this.#lookUpIn(0);
    return this.#current;
  }

  /** Returns the headers of a call: one of the library, or one that the application makes with a stub. */
  async #metadata(isStub: boolean): Promise<grpc.Metadata> {
    const metadata = new grpc.Metadata();
    // With this header, a call in which some items fail has a response. So the library must check the error of each item.
    if (!isStub) metadata.set("thalweg-item-errors", "in-response");
    if (this.#clusterId) metadata.set(CLUSTER_ID, this.#clusterId);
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
    if (ADDRESS_FAULTS.includes(error.code) && this.#current === link) {
      this.#dropLink();
      const at = this.#addresses.indexOf(this.#address);
      if (at >= 0) this.#address = this.#addresses[(at + 1) % this.#addresses.length] as string;
      this.#lookUpIn(LOOKUP_AFTER_FAILURE_MS);
    }
    return error;
  }

  /** Sends further calls to this address. The running calls of the old channel go on. */
  moveTo(address: string): void {
    if (address === this.#address) return;
    this.#dropLink();
    this.#address = address;
  }

  /** The next call makes a new channel, which looks the name up again. The running calls of the old one go on. */
  #dropLink(): void {
    this.#current?.channel.close();
    this.#current = undefined;
  }

  /** Asks the other addresses for the metadata of a topic. Returns the answers until the deadline, by address. */
  async askOthers(topic: string, deadline: number): Promise<Map<string, MetadataResponse>> {
    // Behind a load balancer, the brokers' own addresses may be closed.
    const addresses = this.#addresses.includes(this.#address) ? this.#addresses : this.#candidates();
    const others = addresses.filter((one) => one !== this.#address);
    const metadata = await this.#metadataUntil(deadline).catch(() => undefined);
    return metadata ? this.#askAll(others, topic, metadata, deadline) : new Map();
  }

  /** Returns the answers in the order of the addresses. */
  async #askAll(
    addresses: string[],
    topic: string,
    metadata: grpc.Metadata,
    deadline: number,
  ): Promise<Map<string, MetadataResponse>> {
    const ask = async (address: string): Promise<[string, MetadataResponse]> => {
      const link = openLink(address, this.#pems);
      try {
        return [address, await this.#ask(link, topic, metadata, deadline)];
      } finally {
        link.channel.close();
      }
    };
    const results = await Promise.allSettled(addresses.map(ask));
    return new Map(results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : [])));
  }

  /** Makes one attempt, whose failure does not count as one of the client. */
  async #ask(link: Link, topic: string, metadata: grpc.Metadata, deadline: number): Promise<MetadataResponse> {
    const method = ClusterService.method.metadata;
    const payload = serialize(method.input, { topics: [topic] });
    const convert = (status: grpc.ServiceError) => fromStatus(status, link.name);
    return fromBinary(method.output, await this.#send(link, method, payload, metadata, deadline, convert));
  }

  /** Returns the current address, the configured ones, and those of some brokers. */
  #candidates(): string[] {
    const first = Math.floor(Math.random() * this.#brokers.length);
    const some = [...this.#brokers.slice(first), ...this.#brokers.slice(0, first)].slice(0, LOOKUP_BROKERS);
    return [...new Set([this.#address, ...this.#addresses, this.#lastAnswered, ...some])];
  }

  /** Plans a lookup, unless one runs or is due earlier. The timer keeps neither the process nor the client alive. */
  #lookUpIn(ms: number): void {
    const at = now() + ms;
    if (this.#closed.signal.aborted || this.#lookup === "running" || (this.#lookup && this.#lookup.at <= at)) return;
    clearTimeout(this.#lookup?.timer);
    this.#lookup = { at, timer: setTimeout(Connection.#runLookup, ms, new WeakRef(this)).unref() };
  }

  static async #runLookup(reference: WeakRef<Connection>): Promise<void> {
    const connection = reference.deref();
    if (!connection) return;
    connection.#lookup = "running";
    // The application's calls report what is wrong.
    await connection.#lookUpBrokers().catch(() => {});
    connection.#lookup = undefined;
    connection.#lookUpIn(LOOKUP_INTERVAL_MS);
  }

  /** Renews the list of brokers. Moves to another address if the current one does not lead to the cluster. */
  async #lookUpBrokers(): Promise<void> {
    const metadata = await this.#metadataUntil(now() + LOOKUP_TIMEOUT_MS);
    metadata.remove(CLUSTER_ID);
    const link = this.#link();
    const asked = this.#address;
    try {
      const answer = await this.#ask(link, NO_TOPIC, metadata, now() + LOOKUP_TIMEOUT_MS);
      if (["", answer.clusterId].includes(this.#clusterId)) return this.#learn(asked, answer);
    } catch (error) {
      if (!hasCode(error, ...ADDRESS_FAULTS)) return;
      // In its backoff, the channel would fail the application's next call even if the broker is back.
      if (this.#current === link) this.#dropLink();
    }
    if (!this.#clusterId) return;
    const answers = [...(await this.#askAll(this.#candidates(), NO_TOPIC, metadata, now() + LOOKUP_TIMEOUT_MS))];
    const own = answers.find(([, answer]) => answer.clusterId === this.#clusterId);
    // The cluster was replaced if its last address and a configured one lead to the same new cluster.
    const newId = answers.find(([address]) => address === this.#lastAnswered)?.[1].clusterId;
    const usable = own ?? answers.find(([at, answer]) => this.#addresses.includes(at) && answer.clusterId === newId);
    if (!usable) return;
    const [address, answer] = usable;
    if (!own) this.log.warn(`${address} now belongs to the new cluster ${newId}; continuing there`);
    this.#learn(address, answer);
    this.moveTo(address);
  }

  #learn(address: string, { clusterId, brokers, maybeOutdated }: MetadataResponse): void {
    this.#lastAnswered = address;
    if (clusterId === this.#clusterId && (maybeOutdated || brokers.length === 0)) return;
    const addresses = brokers.map((broker) => broker.endpoint).filter((one) => ADDRESS.test(one));
    this.#brokers = this.#needsLoopback ? addresses.filter(isLoopback) : addresses;
    this.#clusterId = clusterId;
  }

  /** Makes a unary call, and retries it until the deadline. The request must be safe to repeat. */
  async call<Input extends DescMessage, Output extends DescMessage>(
    method: DescMethodUnary<Input, Output>,
    request: MessageInitShape<Input>,
    deadline: number = now() + this.timeoutMs,
    { signal, onRetry }: Control = {},
  ): Promise<MessageShape<Output>> {
    const payload = serialize(method.input, request);
    let warnAt = now() + WARN_AFTER_MS;
    let cause: ThalwegError | undefined;
    for (let failures = 1; ; failures++) {
      try {
        const limit = Math.min(deadline, now() + ATTEMPT_TIMEOUT_MS);
        return fromBinary(method.output, await this.#attempt(method, payload, limit, signal));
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

  async #attempt(
    method: Named,
    payload: Buffer,
    deadline: number,
    signal?: AbortSignal,
    isStub = false,
  ): Promise<Buffer> {
    const metadata = await this.#metadataUntil(deadline, isStub);
    if (signal?.aborted) throw new ThalwegError("CLOSED", "the call was cancelled");
    const link = this.#link();
    const convert = (status: grpc.ServiceError) =>
      Object.assign(this.failed(link, status), isStub && { cause: status });
    return this.#send(link, method, payload, metadata, deadline, convert, signal);
  }

  #send(
    link: Link,
    method: Named,
    payload: Buffer,
    metadata: grpc.Metadata,
    deadline: number,
    convert: (status: grpc.ServiceError) => ThalwegError,
    signal?: AbortSignal,
  ): Promise<Buffer> {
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
          else reject(convert(status));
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

/** Refuses to send a token over a network without TLS. */
function checkLoopback(addresses: string[]): void {
  const remote = addresses.find((one) => !isLoopback(one));
  if (remote) {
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
