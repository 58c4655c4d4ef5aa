import { BlockList, isIP } from "node:net";
import { checkServerIdentity, type PeerCertificate } from "node:tls";
import * as grpc from "@grpc/grpc-js";

const OPTIONS: grpc.ChannelOptions = {
  "grpc.max_receive_message_length": 256 << 20,
  "grpc.keepalive_time_ms": 10_000,
  "grpc.keepalive_timeout_ms": 10_000,
  "grpc.initial_reconnect_backoff_ms": 100,
  "grpc.max_reconnect_backoff_ms": 1_000,
  "grpc.enable_retries": 0,
  "grpc.use_local_subchannel_pool": 1,
  "grpc-node.flow_control_window": 4 << 20,
};
const LOOPBACK = ["127.0.0.0/8", "0.0.0.0/32", "::1/128", "::/128"];

/** The certificates of the CAs, and the client's key and certificate. */
export type Pems = [ca: Buffer | null, key: Buffer | null, certificate: Buffer | null];

/** A channel to one address. */
export interface Link {
  /** The address, and the proxy if there is one. */
  name: string;
  channel: grpc.Client;
}

/** Makes a channel. It connects at its first call, and uses TLS if there are `pems`. */
export function openLink(address: string, pems: Pems | undefined): Link {
  const host = hostOf(address);
  const proxy = proxyFor(host.toLowerCase());
  const options: grpc.ChannelOptions = { ...OPTIONS, "grpc.enable_http_proxy": proxy ? 1 : 0 };
  let credentials = pems ? grpc.credentials.createSsl(...pems) : grpc.credentials.createInsecure();
  if (pems && isIP(host)) {
    // gRPC always sends a server name, and Node.js refuses an IP address there. The certificate must have the address.
    const verify = { checkServerIdentity: (_: string, peer: PeerCertificate) => checkServerIdentity(host, peer) };
    credentials = grpc.credentials.createSsl(...pems, verify);
    options["grpc.ssl_target_name_override"] = "ip-address.invalid";
  }
  const name = proxy ? `${address} through the proxy ${proxy}` : address;
  return { name, channel: new grpc.Client(`dns:${address}`, credentials, options) };
}

function hostOf(address: string): string {
  return address.replace(/^\[|\]?:\d+$/g, "");
}

/** Whether traffic to HOST:PORT stays on this machine. Names other than localhost can have any address. */
export function isLoopback(address: string): boolean {
  const host = hostOf(address).toLowerCase();
  return host === "localhost" || isIn(host, "127.0.0.0/8") || isIn(host, "::1/128");
}

/** Returns the proxy through which gRPC reaches a host, without its password. Loopback has none. */
function proxyFor(host: string): string | undefined {
  const { grpc_proxy, https_proxy, http_proxy, no_grpc_proxy, no_proxy } = process.env;
  const url = grpc_proxy || https_proxy || http_proxy || "";
  const exempt = [...LOOPBACK, ...(no_grpc_proxy || no_proxy || "").toLowerCase().split(",")];
  const isDirect = `.${host}`.endsWith(".localhost") || exempt.some((one) => isIn(host, one.trim()));
  return !isDirect && url.startsWith("http://") && URL.canParse(url) ? new URL(url).host : undefined;
}

function isIn(host: string, suffixOrNetwork: string): boolean {
  const [start = "", bits] = suffixOrNetwork.split("/");
  if (!bits) return start !== "" && host.endsWith(start);
  const version = isIP(host);
  if (!version || version !== isIP(start) || !(Number(bits) <= (version === 4 ? 32 : 128))) return false;
  const [network, family] = [new BlockList(), version === 4 ? "ipv4" : "ipv6"] as const;
  network.addSubnet(start, Number(bits), family);
  return network.check(host, family);
}
