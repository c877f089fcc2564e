// Gives the worker the lines of tests/http/connection_strings.txt, which has psql's results.

import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { promisify } from "node:util";
import { job, Worker } from "queen-jobs";
import { doorman } from "./doorman.js";
import { PACKAGE } from "./support.js";

const HTTP_TESTS = `${PACKAGE}/../../tests/http`;
const ADDRESSES = ["127.66.39.1", "127.66.39.2"] as const;

const folder = mkdtempSync(`${tmpdir()}/queen-strings-`);
execFileSync("sh", [`${HTTP_TESTS}/certificates.sh`, ADDRESSES[0]], { cwd: folder, stdio: "pipe" });
let lastLogin = "";
const onLogin = (how: string) => (lastLogin = how);
const withTls = await doorman({ host: ADDRESSES[0], port: 0 }, folder, onLogin);
const { port } = withTls.address() as AddressInfo;
const others = [{ host: ADDRESSES[1], port }, { path: `${folder}/.s.PGSQL.${port}` }];
const servers = [withTls, ...(await Promise.all(others.map((at) => doorman(at, undefined, onLogin))))];
after(() => {
  for (const server of servers) server.close();
  rmSync(folder, { recursive: true });
});

/** Returns `tls`, `plain` or `refused`, and the names of what the worker does not obey. */
async function connect(text: string, variables: string, server: number, lines: string[] = []): Promise<[string, string]> {
  const fill = (part: string) =>
    part
      .replace("{URL}", "postgresql://ada:s3cret@{H}:{P}/shop")
      .replace("{AT}", "host={H} port={P}")
      .replace("{ADA}", "user=ada password=s3cret dbname=shop")
      .replaceAll("{H}", ADDRESSES[server] ?? "")
      .replaceAll("{O}", ADDRESSES[1 - server] ?? "")
      .replaceAll("{P}", String(port))
      .replaceAll(/\{[SF]}/g, folder)
      .replace("{LF}", "\n");
  const pairs = Object.fromEntries(
    variables
      .split(" ")
      .filter(Boolean)
      .map((pair) => fill(pair).split("=")),
  );
  for (const name of Object.keys(process.env)) if (name.startsWith("PG")) delete process.env[name];
  Object.assign(process.env, { HOME: folder }, pairs);
  const logger = { info() {}, error() {}, warn: (line: string) => void lines.push(line) };
  const worker = new Worker({ jobs: [job({ queue: "q", name: "task" }, () => {})], logger });
  const result = await worker.declare(fill(text)).then(
    () => lastLogin,
    (error) => {
      assert.doesNotMatch(String(error), /s3cret/);
      return "refused";
    },
  );
  return [result, lines.flatMap((line) => line.split("does not obey: ").slice(1)).join(", ")];
}

/** The worker would look up the host's name, or take the default host, so these lines never reach the test's servers. */
const ELSEWHERE = /hostaddr=/;

/** Where the worker differs from psql and from the sidecar without a warning, and its results with and without TLS. */
const DIFFERENCES: Record<string, string> = {
  // `pg` takes an empty value for none, and a port too many does no harm.
  "{AT} {ADA} sslmode=": "plain plain",
  "{AT} {ADA} port={P},{P}": "plain plain",
  // Any option for TLS makes `pg` check the server's certificate, and here no `sslmode` asks for less.
  "{AT} user=certified dbname=shop sslcert={F}/client.crt sslkey={F}/client.key": "refused refused",
  "{AT} {ADA} sslcert={F}/sha1.crt sslkey={F}/sha1.key": "refused refused",
  "{AT} {ADA} sslcert={F}/short_key.crt sslkey={F}/short_key.key": "refused refused",
};

const lines = readFileSync(`${HTTP_TESTS}/connection_strings.txt`, "utf8").split("\n");
for (const line of lines.filter((line) => /^[a-z]/.test(line) && !ELSEWHERE.test(line))) {
  const [tls = "", plain = "", text = "", variables = ""] = line.split(" | ");
  const title = `${text} ${variables}`.trim();
  test(`as psql, or with a warning: ${title}`, async () => {
    for (const [server, expected] of [tls, plain].entries()) {
      const [result, unobeyed] = await connect(text, variables, server);
      // Unless it is asked to, the worker does not encrypt, like `pg`.
      const mayBePlain =
        !/sslmode|sslrootcert/i.test(title) && expected.includes("tls") && `${tls}${plain}`.includes("plain")
          ? ["plain"]
          : [];
      const allowed = DIFFERENCES[title]?.split(" ").slice(server, server + 1) ?? [
        ...expected.split("/"),
        ...mayBePlain,
      ];
      assert.ok(unobeyed || allowed.includes(result), `server ${server}: ${result} instead of ${allowed}`);
    }
  });
}

const CASES = [
  ["{URL}?channel_binding=require", "", "plain plain", "channel_binding"],
  ["{URL}?sslmode=verify-full&sslrootcert={F}/ca.crt&sslcrl={F}/revoked.crl", "", "tls refused", "sslcrl"],
  [
    "{URL}?service=prod&hostaddr={O}&dbname=other",
    "PGSSLCRL={F}/empty.crl",
    "plain plain",
    "service, hostaddr, dbname, PGSSLCRL",
  ],
  ["{URL}", "PGSSLROOTCERT={F}/ca.crt", "plain plain", "PGSSLROOTCERT"],
  ["{URL}?target_session_attrs=read-write&connect_timeout=9&schema=public", "", "plain plain", ""],
  ["{URL}?sslmode=prefer", "", "tls plain", ""],
  ["{URL}?sslmode=require", "", "refused refused", ""],
  ["{URL}?sslmode=prefer&sslrootcert={F}/stranger.crt", "", "refused refused", ""],
  ["{URL}?sslcert={F}/client.crt&sslkey={F}/client.key", "", "refused refused", ""],
  ["{URL}", "PGSSLMODE=verify-full PGSSLROOTCERT={F}/ca.crt", "tls refused", ""],
  ["{URL}", "PGSSLMODE=require PGSSLROOTCERT=system", "refused refused", ""],
] as const;

test("a worker warns if it logs in although it has refused the certificate", async () => {
  for (const [text, variables, server, weaknesses] of [
    ["{URL}?sslmode=prefer", "", 0, ["without checking the certificate"]],
    ["{URL}", "PGSSLMODE=require", 0, ["without checking the certificate"]],
    ["{URL}", "PGSSLMODE=require PGSSLROOTCERT={F}/ca.crt", 0, ["without checking the server's name"]],
    ["{URL}", "PGSSLMODE=verify-full PGSSLROOTCERT={F}/ca.crt", 0, []],
    ["{URL}?sslmode=prefer", "", 1, []],
  ] as const) {
    const warnings: string[] = [];
    const [result] = await connect(text, variables, server, warnings);
    assert.notEqual(result, "refused");
    const found = warnings.map((line) => /has connected (.*?),/.exec(line)?.[1]);
    assert.deepEqual(found, weaknesses, `${text} ${variables}`);
  }
});

for (const [text, variables, results, unobeyed] of CASES) {
  test(`${text} ${variables} gives ${results}`, async () => {
    const found = [await connect(text, variables, 0), await connect(text, variables, 1)];
    assert.deepEqual(
      found,
      results.split(" ").map((result) => [result, unobeyed]),
    );
  });
}

test("sslrootcert=system trusts the authorities of Node.js", async () => {
  const program = `import { job, Worker } from "queen-jobs";
    await new Worker({ jobs: [job({ queue: "q", name: "task" }, () => {})] }).declare(process.argv[1]);`;
  const text = `postgresql://ada:s3cret@${ADDRESSES[0]}:${port}/shop?sslrootcert=system`;
  lastLogin = "";
  const options = { cwd: PACKAGE, env: { NODE_EXTRA_CA_CERTS: `${folder}/ca.crt` } };
  await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program, text], options);
  assert.equal(lastLogin, "tls");
});
