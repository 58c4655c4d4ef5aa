// Each way to reach the HTTP port, with Chromium and curl. This file starts its own brokers, and nginx.
import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { browser, button, launch, link, sees, until } from "./browser.js";

const folder = mkdtempSync(`${tmpdir()}/thalweg-reach-`);
const [plainPort, tlsPort] = process.env.FREE_PORTS.split(" ");
const withoutHttp2 = await launch("--disable-http2");
const children = [];
after(async () => {
  for (const child of children) child.kill("SIGKILL");
  await Promise.all([browser.close(), withoutHttp2.close()]);
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});

const ADMIN_TOKEN = randomUUID();
const keys = generateKeyPairSync("ec", { namedCurve: "P-256" });
writeFileSync(`${folder}/admin`, ADMIN_TOKEN);
writeFileSync(`${folder}/keys`, JSON.stringify({ keys: [keys.publicKey.export({ format: "jwk" })] }));
for (const command of ["create-ca", "create-node localhost 127.0.0.1"]) {
  execFileSync(process.env.PROGRAM, ["cert", ...command.split(" ")], { cwd: folder, stdio: "ignore" });
}

// As large as a token of Entra ID gets: it has 200 groups.
const LARGE_TOKEN = (() => {
  const groups = Array.from({ length: 200 }, () => randomUUID());
  const claims = {
    iss: "https://login.test",
    aud: "thalweg",
    sub: "ann",
    exp: Math.floor(Date.now() / 1000) + 3600,
    groups,
  };
  const signed = [{ alg: "ES256" }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString("base64url"))
    .join(".");
  return `${signed}.${sign("sha256", Buffer.from(signed), { key: keys.privateKey, dsaEncoding: "ieee-p1363" }).toString("base64url")}`;
})();

// nginx passes on the name in `proxy_pass` by default. Most guides tell it to pass the client's, without the port.
const HOST_SETTINGS = {
  default: "",
  named: "proxy_set_header Host $host; proxy_set_header X-Forwarded-Proto $scheme;",
};

async function startBroker(hasTls, hasAccess) {
  const name = `${hasTls ? "tls" : "plain"}-${hasAccess ? "secured" : "open"}`;
  const hosts = Object.keys(HOST_SETTINGS).map((setting) => `${setting}.${name}.test`);
  const flags = [
    `dev --data-dir=${name} --listen=127.0.0.1:0 --kafka-listen=127.0.0.1:0 --http-listen=127.0.0.1:0`,
    `--http-host=${hosts} --http-path-prefix=/kept/ --http-allow-origin=http://shop.test:${plainPort}`,
    hasTls &&
      "--tls=required --tls-ca-file=certs/ca.crt --tls-cert-file=certs/localhost.crt --tls-key-file=certs/localhost.key",
    hasAccess && "--access-control=required --admin-token-file=admin --super-users=oidc:ann",
    hasAccess &&
      "--oidc-issuer=https://login.test --oidc-audience=thalweg --oidc-keys-file=keys --oidc-groups-claim=groups",
  ];
  const child = spawn(process.env.PROGRAM, flags.filter(Boolean).join(" ").split(" "), { cwd: folder });
  children.push(child);
  let log = "";
  for (const output of [child.stdout, child.stderr])
    output.on("data", (text) => {
      log += text;
    });
  await until(() => assert.equal(child.exitCode, null, log) ?? /HTTP API on \S+\n/.test(log));
  const url = log.match(/HTTP API on (\S+)/)[1];
  await curl(`${url}/topics/orders?partitions=1`, "--request", "PUT");
  return { name, hasTls, hasAccess, url };
}

function startNginx(brokers) {
  const listen = `listen 127.0.0.1:${plainPort}; listen 127.0.0.1:${tlsPort} ssl http2;`;
  const servers = brokers.flatMap(({ name, url }) =>
    Object.entries(HOST_SETTINGS).map(
      ([
        setting,
        lines,
      ]) => `server { ${listen} server_name ${setting}.${name}.test unknown.${setting}.${name}.test; ${lines}
        location /removed { proxy_pass ${url}/; }
        location /kept { proxy_pass ${url}; }
        location /down { proxy_pass ${url}/; }
        location ~ ^/down/thalweg { return 502; }
        location / { proxy_pass ${url}; } }`,
    ),
  );
  const paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map((kind) => `${kind}_temp_path ${kind};`);
  writeFileSync(
    `${folder}/nginx.conf`,
    `daemon off; master_process off; pid pid; events {} http { access_log off; ${paths.join("")} server_names_hash_bucket_size 128;
      ssl_certificate certs/localhost.crt; ssl_certificate_key certs/localhost.key;
      server { ${listen} default_type text/html; return 200 "<title>Another site</title>"; }
      ${servers.join("\n")} }`,
  );
  children.push(
    spawn(process.env.NGINX_PROGRAM, ["-p", folder, "-e", "stderr", "-c", "nginx.conf"], { stdio: "inherit" }),
  );
  return until(() => curl(`http://shop.test:${plainPort}`).catch(() => false));
}

// Returns the body, then the version of HTTP and the status. The token is the password.
async function curl(url, ...flags) {
  const usual = `--silent --insecure --noproxy * --connect-to ::127.0.0.1: --user any:${ADMIN_TOKEN}`.split(" ");
  return (await promisify(execFile)("curl", [...usual, "--write-out", " %{http_version} %{http_code}", ...flags, url]))
    .stdout;
}

// Runs `steps` in a page without cookies.
async function inPage(steps, chromium = browser) {
  const context = await chromium.newContext({ ignoreHTTPSErrors: true });
  const page = await context.newPage();
  try {
    await steps(page);
  } catch (error) {
    console.error(page.url(), await page.locator("body").innerText());
    throw error;
  } finally {
    await context.close();
  }
}

// Opens a stream of events in the page, and writes a record when it has begun. Returns that record's value.
const echo = (page, base, token) =>
  page.evaluate(
    ([url, token]) =>
      new Promise((resolve, reject) => {
        const events = new EventSource(`${url}?access_token=${token}`);
        const isConsole = url.startsWith(`${location.origin}/`);
        const headers = { authorization: `Bearer ${token}`, ...(isConsole && { "thalweg-console": "1" }) };
        const write = () => fetch(url, { method: "POST", body: "echo", headers });
        events.addEventListener("heartbeat", () => write().then(({ ok, status }) => ok || reject(status), reject), {
          once: true,
        });
        setTimeout(() => reject(new Error("no record has arrived")), 30_000);
        events.onerror = () => reject(new Error("the stream has failed"));
        events.onmessage = ({ data }) => resolve(events.close() ?? JSON.parse(data).value);
      }),
    [`${base}/topics/orders/records`, token],
  );

const brokers = await Promise.all(
  [false, true].flatMap((tls) => [false, true].map((access) => startBroker(tls, access))),
);
await startNginx(brokers);

for (const { name, hasTls, hasAccess, url } of brokers) {
  const [plain, secure] = [
    (setting) => `http://${setting}.${name}.test:${plainPort}`,
    (setting) => `https://${setting}.${name}.test:${tlsPort}`,
  ];
  // The address of the page, and the version of HTTP.
  const ways = [
    [url, "1.1"],
    [url, "2"],
    [plain("default"), "1.1"],
    [plain("named"), "1.1"],
    [`${plain("default")}/removed`, "1.1"],
    [`${plain("named")}/kept/`, "1.1"],
    [`${secure("named")}/removed/`, "2"],
    [`${secure("default")}/kept`, "2"],
  ];
  for (const [address, version] of ways) {
    test(`${name}: ${address} with HTTP/${version}`, async () => {
      const [base, value] = [address.replace(/\/$/, ""), randomUUID()];
      const flag = version === "2" ? "--http2-prior-knowledge" : "--http1.1";
      const records = `${base}/topics/orders/records`;
      assert.match(await curl(address, flag), new RegExp(`<title>Thalweg.* ${version} 200$`, "s"));
      assert.match(await curl(records, flag, "--data", value), / 200$/);
      assert.match(await curl(records, flag, "--head"), / 200$/);
      assert.match(
        await curl(records, flag, "--data", "x", "--header", "origin: http://other.test"),
        /other sites.* 403$/s,
      );
      if (hasAccess) assert.match(await curl(records, flag, "--user", "any:wrong"), /token is not valid.* 401$/s);
      // Browsers speak HTTP/2 only over TLS.
      if (address === url && version === "2" && !hasTls) return;
      const visit = async (page) => {
        await page.goto(`${address}#/topics/orders`);
        await page.getByRole("heading").first().waitFor();
        const protocol = await page.evaluate("performance.getEntriesByType('navigation')[0].nextHopProtocol");
        // Chromium does not always tell it of a connection without TLS, which has HTTP/1.1.
        if (address.startsWith("https")) assert.equal(protocol, version === "2" ? "h2" : "http/1.1");
        if (hasAccess) {
          await button(page, "Use a token instead").click();
          await page.getByLabel("Token").fill(LARGE_TOKEN);
          await button(page, "Log in").click();
        }
        await link(page, value).waitFor();
        assert.equal(await echo(page, base, ADMIN_TOKEN), "echo");
      };
      await inPage(visit, version === "2" ? browser : withoutHttp2);
    });
  }

  test(`${name}: only the allowed site gets through, with and without nginx`, () =>
    inPage(async (page) => {
      for (const base of [url, plain("default"), plain("named")]) {
        await page.goto(`http://shop.test:${plainPort}`);
        assert.equal(await echo(page, base, ADMIN_TOKEN), "echo");
        await page.goto(`http://other.test:${plainPort}`);
        await assert.rejects(echo(page, base, ADMIN_TOKEN));
        await page.evaluate(
          async ([url, token]) => {
            await fetch(url, { method: "POST", mode: "no-cors", body: "intruder" }).catch(() => {});
            const headers = { "thalweg-console": "1", authorization: `Bearer ${token}` };
            await fetch(url, { method: "POST", headers, body: "intruder" }).catch(() => {});
          },
          [`${base}/topics/orders/records`, ADMIN_TOKEN],
        );
      }
      assert.match(await curl(`${url}/topics/orders/records?filter=intruder`), /^ \S+ 200$/);
    }));
}

test("the console names the guard or the proxy that stops its calls", () =>
  inPage(async (page) => {
    await page.goto(`http://unknown.default.plain-open.test:${plainPort}`);
    await sees(page, 'does not answer to the host name "unknown.default.plain-open.test"');
    await sees(page, "--http-host NAME");
    await page.goto(`http://default.plain-open.test:${plainPort}/down/`);
    await sees(page, "A proxy has answered in place of the broker: 502 Bad Gateway.");
  }));
