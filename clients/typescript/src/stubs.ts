import { Readable, type Writable } from "node:stream";
import type { DescMessage, DescMethod, DescService, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import type { ServiceError } from "@grpc/grpc-js";
import type { Connection } from "./connection.js";
import { now } from "./waiting.js";

/** The requests of a stream. */
export type Requests<Input extends DescMessage> =
  AsyncIterable<MessageInitShape<Input>> | Iterable<MessageInitShape<Input>>;

/** A call of a {@link Stub}. A stream of answers ends when its loop is left. */
export type StubMethod<Method> = Method extends {
  methodKind: infer Kind;
  input: infer Input extends DescMessage;
  output: infer Output extends DescMessage;
}
  ? Kind extends "unary"
    ? (request: MessageInitShape<Input>) => Promise<MessageShape<Output>>
    : (
        request: Kind extends "server_streaming" ? MessageInitShape<Input> : Requests<Input>,
      ) => AsyncGenerator<MessageShape<Output>, void>
  : never;

/**
 * The calls of a service of the API. They are not retried. A unary call fails if any of its items does. The error's `cause`
 * is the gRPC status, with the items' results.
 */
export type Stub<Service extends DescService> = {
  [Name in keyof Service["method"]]: StubMethod<Service["method"][Name]>;
};

/** Makes a stub that uses the connection and its credentials. */
export function stub<Service extends DescService>(connection: Connection, service: Service): Stub<Service> {
  const call = (method: DescMethod) => (request: never) =>
    method.methodKind === "unary"
      ? connection.callOnce(method, request, now() + connection.timeoutMs)
      : stream(connection, method, method.methodKind === "server_streaming" ? [request] : request);
  return Object.fromEntries(service.methods.map((method) => [method.localName, call(method)])) as Stub<Service>;
}

async function* stream(
  connection: Connection,
  method: DescMethod,
  requests: Requests<DescMessage>,
): AsyncGenerator<unknown> {
  const [link, call] = await connection.stream(method, true);
  const input = Readable.from(requests);
  let failure: unknown;
  input.on("error", (error) => {
    failure = error;
    call.cancel();
  });
  // The status of a cancelled call comes when nothing reads it any more.
  input.pipe(call as Writable).on("error", () => {});
  try {
    yield* call;
  } catch (status) {
    throw failure ?? connection.failed(link, status as ServiceError);
  } finally {
    call.cancel();
    input.destroy();
  }
}
