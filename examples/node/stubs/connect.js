// Connects to a broker. Two environment variables, which the command line uses too, turn on TLS and send a token:
//
// - THALWEG_TLS_CA_FILE: a PEM file with the certificate of the CA that signed the broker's certificate
// - THALWEG_TOKEN_FILE: a file with a token, for clusters with access control

import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createGrpcTransport } from "@connectrpc/connect-node";

const LOOPBACK = /^(localhost|127\.\d+\.\d+\.\d+|\[::1\]):\d+$/;

/**
 * @param {string} endpoint HOST:PORT
 * @param {Partial<import("@connectrpc/connect-node").GrpcTransportOptions>} options
 * @returns {import("@connectrpc/connect").Transport}
 */
export function connect(endpoint, options) {
  const { THALWEG_TLS_CA_FILE: caFile, THALWEG_TOKEN_FILE: tokenFile } = process.env;
  const isAllowed = process.env.THALWEG_ALLOW_PLAINTEXT_CREDENTIALS === "true";
  if (tokenFile && !caFile && !isAllowed && !LOOPBACK.test(endpoint)) {
    throw new Error(
      "without TLS, everyone on the network could read the token; " +
        "set THALWEG_TLS_CA_FILE, or THALWEG_ALLOW_PLAINTEXT_CREDENTIALS=true",
    );
  }
  return createGrpcTransport({
    ...options,
    baseUrl: `${caFile ? "https" : "http"}://${endpoint}`,
    nodeOptions: caFile ? { ca: readFileSync(caFile) } : {},
    interceptors: tokenFile ? [sendToken(tokenFile)] : [],
  });
}

/**
 * Adds the token to each call. Reads the file for each call: tokens can expire, and this uses a renewed token at once.
 *
 * @param {string} file
 * @returns {import("@connectrpc/connect").Interceptor}
 */
function sendToken(file) {
  return (next) => async (call) => {
    const token = await readFile(file, "utf8");
    call.header.set("authorization", `Bearer ${token.trim()}`);
    return next(call);
  };
}
