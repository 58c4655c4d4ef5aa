// Checks that the site's search leads from the field's usual terms to the right pages.
// Usage: node tests/docs/search.cjs SITE

const fs = require("node:fs");
const path = require("node:path");

// A page must be in this many first results.
const FIRST_RESULTS = 3;

// The terms for each page, by its path below docs/.
const TERMS = {
  "guides/queues": ["nack", "redelivery", "visibility timeout", "FIFO", "backoff", "poison"],
  "guides/dead-jobs": ["DLQ", "redrive"],
  "guides/deduplication": ["deduplication"],
  "guides/delays-and-conditions": ["scheduled", "optimistic concurrency", "compare-and-set", "event sourcing"],
  "guides/http": ["CORS", "SSE", "server-sent events"],
  "guides/secure": ["mTLS", "rotation"],
  "guides/access-control": ["RBAC", "JWT", "SSO"],
  "guides/quotas": ["rate limit"],
  "guides/observe": ["latency"],
  "guides/clients": ["backpressure"],
  "guides/everyday-work": ["replay", "TTL"],
  "guides/schemas": ["schema evolution"],
  "guides/disaster-recovery": ["disaster recovery", "point-in-time restore", "RPO"],
  "guides/recovery": ["high availability"],
  "guides/zones": ["rack awareness"],
  "guides/scale": ["decommission"],
  "guides/object-stores": ["MinIO", "IRSA"],
  "guides/log-shippers": ["Fluent Bit", "Telegraf"],
  "getting-started/install": ["docker run"],
};

const site = path.resolve(process.argv[2]);

// Loads one of the site's scripts. Their names end with a hash.
function load(prefix) {
  const name = fs.readdirSync(site).find((file) => file.startsWith(prefix));
  return require(path.join(site, name));
}

globalThis.window = { search: {} };
load("searchindex-");
const { index, search_options: options, doc_urls: urls } = window.search;
const searcher = load("elasticlunr-").Index.load(index);

for (const [page, terms] of Object.entries(TERMS)) {
  for (const term of terms) {
    const results = searcher.search(term, options).slice(0, FIRST_RESULTS);
    const found = results.map((result) => urls[result.ref]);
    if (!found.some((url) => url.startsWith(`docs/${page}.html`))) {
      console.error(`"${term}" must lead to ${page}, but finds: ${found.join(" ")}`);
      process.exitCode = 1;
    }
  }
}
