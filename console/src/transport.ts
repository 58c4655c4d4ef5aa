/** Sends the console's requests, and says why one has not reached the broker's services. */

// Relative to the page, so that a proxy can serve it under a path.
export const baseUrl = new URL(".", location.href).href;

/** A request that the network, a proxy or a guard of the broker has stopped. */
export class Undelivered extends Error {
  constructor(
    message: string,
    readonly advice: string,
  ) {
    super(message);
  }
}

const LOG_IN_AT_PROXY = "Its own login may have ended. Reload the page.";
const CHECK_BROKER = "It does not reach the broker. Check that the broker runs, and the proxy's log.";

/** What the statuses of proxies mean. */
const PROXY_ADVICE: Record<number, string> = {
  400: "The cookies may be too large for it. With nginx, raise large_client_header_buffers.",
  401: LOG_IN_AT_PROXY,
  403: LOG_IN_AT_PROXY,
  404: "It must pass all paths under this page to the broker.",
  413: "The request is too large for it. With nginx, raise client_max_body_size.",
  502: CHECK_BROKER,
  503: CHECK_BROKER,
  504: CHECK_BROKER,
};

/** Like `fetch`, but throws `Undelivered` unless the broker has answered with 200. */
export async function send(url: RequestInfo | URL, options?: RequestInit): Promise<Response> {
  const headers = new Headers(options?.headers);
  // It proves that this is the broker's own page, also if a proxy changes the header Host.
  headers.set("thalweg-console", "1");
  // A call can then succeed although some of its items have failed. The views check and show each item.
  headers.set("thalweg-item-errors", "in-response");
  const response = await fetch(url, { ...options, headers, redirect: "manual" }).catch((error: unknown) => {
    if (!(error instanceof TypeError)) throw error;
    const advice = "Check that it runs, and that a forwarded port is still open.";
    throw new Undelivered("The server of this page does not answer.", advice);
  });
  if (response.type === "opaqueredirect") throw new Undelivered("A proxy redirects the request.", LOG_IN_AT_PROXY);
  if (response.ok && /^application\/(grpc-web|json)/.test(response.headers.get("content-type") ?? "")) return response;
  const { error } = await response.json().catch(() => ({}));
  if (error?.remedy) throw new Undelivered(error.message, response.status === 401 ? "" : error.remedy);
  if (response.status === 431) {
    const advice = "Remove this site's cookies, or raise the limit of the proxy and the broker's --max-header-size.";
    throw new Undelivered("The headers of the request are too large.", advice);
  }
  const status = `${response.status} ${response.statusText}`.trim();
  throw new Undelivered(`A proxy has answered in place of the broker: ${status}.`, PROXY_ADVICE[response.status] ?? "");
}
