import { setMaxListeners } from "node:events";
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import {
  create,
  type DescMessage,
  type DescMethodUnary,
  fromBinary,
  type MessageInitShape,
  type MessageShape,
  toBinary,
} from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import { asThalwegError, checkNames, fromStatus, ThalwegError } from "./error.js";
import { SubscribeRequestSchema, type SubscribeResponse, SubscribeResponseSchema } from "./gen/thalweg/v1/group_pb.js";
import { backoff, sleep } from "./waiting.js";

const ATTEMPT_TIMEOUT_MS = 20_000;
/** A call that has failed for this long logs a warning. */
const WARN_AFTER_MS = 3_000;
const CHANNEL_OPTIONS: grpc.ChannelOptions = {
  "grpc.max_receive_message_length": 256 << 20,
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 10_000,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1_000,
  "grpc.enable_retries": 0,
  "grpc-node.flow_control_window": 4 << 20,
};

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
  /** The time limit, with retries, for calls about topics, for reads, and for a consumer's last commit. Default 30,000. */
  timeoutMs?: number;
  /** Default: warnings go to `console.warn`. */
  logger?: Logger;
}

/** A message to send on a Subscribe stream. */
export type Command = NonNullable<MessageInitShape<typeof SubscribeRequestSchema>["command"]>;

/** A Subscribe call. */
export type SubscribeStream = grpc.ClientDuplexStream<Command, SubscribeResponse>;

/** Sends all calls to one address, and moves to the next address when that one fails. */
export class Connection {
  readonly timeoutMs: number;
  readonly log: Logger;
  readonly #addresses: string[];
  readonly #credentials: grpc.ChannelCredentials;
  readonly #token: (() => string | Promise<string>) | undefined;
  readonly #channels = new Map<string, grpc.Client>();
  readonly #closed = new AbortController();
  #current = 0;

  constructor(addresses: string | readonly string[], options: ClientOptions) {
    checkNames(options, "tls", "tlsCaFile", "tlsCertFile", "tlsKeyFile", "token", "tokenFile", "timeoutMs", "logger");
    if (typeof addresses !== "string" && !Array.isArray(addresses)) {
      throw new TypeError("the first argument has the addresses, or is undefined; the options come second");
    }
    this.#addresses = (typeof addresses === "string" ? addresses.split(",") : addresses).map((one) => one.trim());
    if (this.#addresses.length === 0 || !this.#addresses.every((one) => /^[^/\s]+:\d+$/.test(one))) {
      throw new TypeError(`each address must be HOST:PORT: "${addresses}"`);
    }
    this.timeoutMs = options.timeoutMs ?? 30_000;
    this.log = options.logger ?? { warn: (text) => console.warn(`thalweg: ${text}`) };
    this.#credentials = credentials(options);
    this.#token = tokenSource(options);
    setMaxListeners(0, this.#closed.signal);
  }

  #channel(): [address: string, channel: grpc.Client] {
    if (this.#closed.signal.aborted) throw new ThalwegError("CLOSED", "the client is closed");
    const address = this.#addresses[this.#current] as string;
    const channel =
      this.#channels.get(address) ?? new grpc.Client(`dns:${address}`, this.#credentials, CHANNEL_OPTIONS);
    this.#channels.set(address, channel);
    return [address, channel];
  }

  async #metadata(): Promise<grpc.Metadata> {
    const metadata = new grpc.Metadata();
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
  failed(address: string, status: grpc.ServiceError): ThalwegError {
    const error = fromStatus(status, address);
    if (["CONNECTION_FAILED", "SHUTTING_DOWN"].includes(error.code) && this.#addresses[this.#current] === address) {
      this.#current = (this.#current + 1) % this.#addresses.length;
    }
    return error;
  }

  /** Makes a unary call, and retries it until the deadline of `performance.now`. The request must be safe to repeat. */
  async call<Input extends DescMessage, Output extends DescMessage>(
    method: DescMethodUnary<Input, Output>,
    request: MessageInitShape<Input>,
    deadline: number = performance.now() + this.timeoutMs,
  ): Promise<MessageShape<Output>> {
    const path = `/${method.parent.typeName}/${method.name}`;
    const payload = serialize(method.input, request);
    let warnAt = performance.now() + WARN_AFTER_MS;
    let maybeWritten = false;
    for (let failures = 1; ; failures++) {
      try {
        return fromBinary(method.output, await this.#attempt(path, payload, deadline));
      } catch (thrown) {
        const error = asThalwegError(thrown);
        maybeWritten = error.maybeWritten ||= maybeWritten;
        const pause = backoff(failures);
        if (!error.retriable || performance.now() + pause >= deadline) throw error;
        if (performance.now() > warnAt) {
          warnAt = Number.POSITIVE_INFINITY;
          this.log.warn(`${method.name} fails; retrying: ${error.message}`);
        }
        await sleep(pause, this.#closed.signal);
      }
    }
  }

  async #attempt(path: string, payload: Buffer, deadline: number): Promise<Buffer> {
    const metadata = await this.#metadata();
    const [address, channel] = this.#channel();
    const options = { deadline: Date.now() + Math.min(deadline - performance.now(), ATTEMPT_TIMEOUT_MS) };
    const unchanged = (bytes: Buffer): Buffer => bytes;
    return new Promise((resolve, reject) => {
      channel.makeUnaryRequest(path, unchanged, unchanged, payload, metadata, options, (status, answer) => {
        if (status) reject(this.failed(address, status));
        else resolve(answer as Buffer);
      });
    });
  }

  /** Opens a Subscribe stream. */
  async subscribe(): Promise<[address: string, stream: SubscribeStream]> {
    const metadata = await this.#metadata();
    const [address, channel] = this.#channel();
    const stream = channel.makeBidiStreamRequest(
      "/thalweg.v1.GroupService/Subscribe",
      (command: Command) => serialize(SubscribeRequestSchema, { command }),
      (bytes) => fromBinary(SubscribeResponseSchema, bytes),
      metadata,
    );
    return [address, stream];
  }

  /** Closes the connections. Later calls fail. */
  close(): void {
    this.#closed.abort();
    for (const channel of this.#channels.values()) channel.close();
  }
}

function serialize<Schema extends DescMessage>(schema: Schema, message: MessageInitShape<Schema>): Buffer {
  const bytes = toBinary(schema, create(schema, message));
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Decodes a text file, also if it was saved on Windows. */
function decodeText(bytes: Buffer): string {
  return new TextDecoder(bytes[0] === 0xff ? "utf-16le" : bytes[0] === 0xfe ? "utf-16be" : "utf-8").decode(bytes);
}

function credentials(options: ClientOptions): grpc.ChannelCredentials {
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
    return grpc.credentials.createInsecure();
  }
  const ca = pem(options.tlsCaFile ?? process.env.THALWEG_TLS_CA_FILE);
  const certificate = pem(options.tlsCertFile ?? process.env.THALWEG_TLS_CERT_FILE);
  const key = pem(options.tlsKeyFile ?? process.env.THALWEG_TLS_KEY_FILE);
  if (!certificate !== !key) throw new TypeError("a certificate needs both tlsCertFile and tlsKeyFile");
  return ca || key || options.tls
    ? grpc.credentials.createSsl(ca, key, certificate)
    : grpc.credentials.createInsecure();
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
