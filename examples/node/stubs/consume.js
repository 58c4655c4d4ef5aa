// Reads a topic as a member of a consumer group, on one Subscribe stream. Uses only stubs generated from proto/.
//
// Prints each record as PARTITION<TAB>OFFSET<TAB>VALUE, and what happens to the member on standard error.

import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { connect } from "./connect.js";
import { GroupService, OffsetReset } from "../gen/thalweg/v1/group_pb.js";

/**
 * @import { MessageInitShape } from "@bufbuild/protobuf"
 * @import { Client } from "@connectrpc/connect"
 * @import { PartitionData } from "../gen/thalweg/v1/consumer_pb.js"
 * @import * as group from "../gen/thalweg/v1/group_pb.js"
 * @typedef {MessageInitShape<typeof group.SubscribeRequestSchema>} SubscribeRequest
 */

const WINDOW = 2_000; // records that the server may send ahead; this limits our memory
const COMMIT_EVERY_MS = 1_000;

const { values: args } = parseArgs({
  options: {
    endpoint: { type: "string", default: "127.0.0.1:9292" },
    topic: { type: "string", default: "orders" },
    group: { type: "string", default: "examples" },
    "max-records": { type: "string", default: "Infinity" }, // leave after so many
    "idle-ms": { type: "string" }, // leave after so long without a record
  },
});

/** A queue of messages to the server. */
class Outbox {
  /** @type {SubscribeRequest[]} */
  #messages = [];
  #ended = false;
  /** @type {(value?: unknown) => void} */
  #wake = () => {};

  /** @param {SubscribeRequest} message */
  push(message) {
    this.#messages.push(message);
    this.#wake();
  }

  end() {
    this.#ended = true;
    this.#wake();
  }

  /** @returns {AsyncGenerator<SubscribeRequest>} */
  async *[Symbol.asyncIterator]() {
    for (;;) {
      const message = this.#messages.shift();
      if (message) yield message;
      else if (this.#ended) return;
      else await new Promise((resolve) => (this.#wake = resolve));
    }
  }
}

/** @param {group.TopicPartitions[]} topics */
const names = (topics) => topics.flatMap((t) => t.partitions.map((p) => `${t.topic}-${p}`)).join(" ");
const decoder = new TextDecoder();
let left = Number(args["max-records"]);

/** One Subscribe stream. */
class Member {
  #outbox = new Outbox();
  /** @type {Map<string, MessageInitShape<typeof group.OffsetToCommitSchema>>} */
  #positions = new Map(); // partition -> what to commit: printed, and not committed yet
  #sent = 0n; // the last commit that was sent
  #answered = 0n; // and the last that was answered
  /** @type {{ commit: bigint, then: () => void }[]} */
  #then = []; // what to do when a commit is answered
  #leaving = false;
  joined = false;
  /** @type {NodeJS.Timeout | undefined} */
  #quiet;

  /**
   * Runs until the member has left.
   *
   * @param {Client<typeof GroupService>} groups
   * @param {MessageInitShape<typeof group.MemberOptionsSchema>} options
   */
  async run(groups, options) {
    this.#send({ case: "start", value: { options } });
    // `bytes` can limit the size too. Here the limit on records is enough.
    this.#send({ case: "credit", value: { records: BigInt(WINDOW), bytes: 1n << 60n } });
    const commits = setInterval(() => this.#commit(), COMMIT_EVERY_MS);
    this.#heard();
    try {
      for await (const { event } of groups.subscribe(this.#outbox)) this.#handle(event);
    } finally {
      clearInterval(commits);
      clearTimeout(this.#quiet);
    }
  }

  /** Leaves: commits, waits for the answer, half-closes. Other members get the partitions at once. */
  leave() {
    if (this.#leaving) return;
    this.#leaving = true;
    this.#commit(() => this.#outbox.end());
  }

  /** @param {group.SubscribeResponse["event"]} event */
  #handle(event) {
    switch (event.case) {
      case "joined":
        this.joined = true;
        console.error(`joined as ${event.value.memberId}`);
        break;
      case "assigned":
        console.error("assigned", ...event.value.partitions.map((a) => `${a.topic}-${a.partition}`));
        break;
      case "records":
        this.#process(event.value);
        break;
      case "revoke": {
        // The server sends no more records of these partitions. Commit what is printed, then give the partitions back.
        // The next owner continues at the committed offsets.
        const { revocationId, partitions } = event.value;
        console.error(`revoked ${names(partitions)}`);
        this.#commit(() => this.#send({ case: "revoked", value: { revocationId } }));
        break;
      }
      case "lost":
        // It is too late to commit. The next owner reads the uncommitted records again.
        console.error(`lost ${names(event.value.partitions)}: ${event.value.error?.message}`);
        for (const { topic, partitions } of event.value.partitions) {
          for (const partition of partitions) this.#positions.delete(`${topic}-${partition}`);
        }
        break;
      case "committed": {
        const { commitId, error, failures } = event.value;
        for (const failed of [error, ...failures.map((f) => f.error)]) {
          if (failed) console.error(`not committed: ${failed.message}`);
        }
        this.#answered = commitId;
        this.#runAnswered();
        break;
      }
      case "heartbeat": // shows that the stream works while there are no records
        break;
    }
  }

  /** @param {PartitionData} data */
  #process({ topic, partition, error, data }) {
    if (error) {
      console.error(`${topic}-${partition} cannot be read: ${error.message}`);
      return;
    }
    const records = data.case === "records" ? data.value.records : [];
    for (const record of records) {
      if (this.#leaving) return; // not printed, so not committed: the partition's next owner reads it
      console.log(`${partition}\t${record.offset}\t${decoder.decode(record.value)}`);
      this.#positions.set(`${topic}-${partition}`, { topic, partition, offset: record.offset + 1n });
      if (--left <= 0) this.leave();
    }
    this.#heard();
    // Grant credit for as many more. This also shows that the member processes records (max.poll.interval.ms).
    this.#send({ case: "credit", value: { records: BigInt(records.length) } });
  }

  /**
   * Commits what was printed; calls `then` when that, and every commit before, is answered.
   *
   * @param {() => void} [then]
   */
  #commit(then) {
    if (this.#positions.size > 0) {
      this.#send({ case: "commit", value: { commitId: ++this.#sent, offsets: [...this.#positions.values()] } });
      this.#positions.clear();
    }
    if (then) {
      this.#then.push({ commit: this.#sent, then });
      this.#runAnswered();
    }
  }

  #runAnswered() {
    while (this.#then.length > 0 && this.#then[0].commit <= this.#answered) this.#then.shift()?.then();
  }

  #heard() {
    clearTimeout(this.#quiet);
    if (args["idle-ms"]) this.#quiet = setTimeout(() => this.leave(), Number(args["idle-ms"]));
  }

  /** @param {SubscribeRequest["command"]} command */
  #send(command) {
    this.#outbox.push({ command });
  }
}

let stopped = false;
/** @type {Member | undefined} */
let member;
for (const name of ["SIGINT", "SIGTERM"]) {
  process.on(name, () => {
    stopped = true;
    member?.leave();
  });
}

// Pings detect that the broker's machine has failed.
const transport = connect(args.endpoint, { pingIntervalMs: 10_000, pingTimeoutMs: 5_000 });
const groups = createClient(GroupService, transport);
const options = {
  groupId: args.group,
  memberId: randomUUID(),
  clientId: "node-example",
  subscription: { topics: [args.topic] },
  offsetReset: OffsetReset.EARLIEST,
};
for (;;) {
  member = new Member();
  try {
    await member.run(groups, options);
    break;
  } catch (reason) {
    const error = ConnectError.from(reason);
    // When a token expires, its streams end. The new stream uses the renewed token.
    const expired = member.joined && error.code === Code.Unauthenticated;
    if (stopped || !(expired || error.code === Code.Unavailable)) {
      console.error(`${Code[error.code]}: ${error.rawMessage}`);
      process.exit(1);
    }
    // Open a new stream with the same member id. It continues at the committed offsets.
    console.error(`the stream broke; opening a new one: ${error.rawMessage}`);
    await sleep(1_000);
  }
}
process.exit(); // the transport would keep its connection
