/**
 * Helps to test applications: a temporary server, and records for handlers.
 *
 * @module thalweg/testing
 */

import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { ConsumerRecord, encode, type Message } from "./record.js";

/** A running `thalweg dev`. */
export interface DevServer {
  /** The address for a client. */
  address: string;
  /** Ends the server, and deletes its data. The end of the process does this too. */
  stop(): Promise<void>;
}

/**
 * Starts `thalweg dev` with free ports and without data, and waits until it is ready. The program is that of
 * THALWEG_BINARY, or `thalweg` of the PATH. It gets the flags too.
 */
export async function startDev(...flags: string[]): Promise<DevServer> {
  const folder = mkdtempSync(join(tmpdir(), "thalweg-"));
  const ports = ["listen", "kafka-listen", "http-listen"].map((flag) => `--${flag}=127.0.0.1:0`);
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("THALWEG_")));
  const program = process.env.THALWEG_BINARY || "thalweg";
  const child = spawn(program, ["dev", `--data-dir=${folder}`, ...ports, ...flags], {
    env,
    stdio: ["ignore", "pipe", "inherit"],
  });
  const ended = once(child, "close").then(
    () => "thalweg dev has ended; its log says why",
    (error) => `cannot start ${program}: ${error.message}; put it on the PATH, or set THALWEG_BINARY`,
  );
  const remove = (): void => {
    child.kill("SIGKILL");
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  };
  const stop = async (): Promise<void> => {
    child.kill("SIGKILL");
    await ended;
    process.off("exit", remove);
    remove();
  };
  process.on("exit", remove);
  const ready = new Promise<DevServer>((resolve) => {
    createInterface({ input: child.stdout }).on("line", (line) => {
      if (line.startsWith("ready on ")) resolve({ address: line.slice("ready on ".length), stop });
    });
  });
  const outcome = await Promise.race([ready, ended]);
  if (typeof outcome !== "string") return outcome;
  await stop();
  throw new Error(outcome);
}

/** Returns a record as a handler gets it. By default it is at offset 0 of the topic "test". */
export function makeRecord({
  topic = "test",
  offset = 0,
  ...message
}: Message & { topic?: string; offset?: number }): ConsumerRecord {
  const record = encode({ timestampMs: 0, ...message });
  return new ConsumerRecord(topic, message.partition ?? 0, { ...record, offset: BigInt(offset) });
}
