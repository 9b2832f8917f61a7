// Tests the bundler of JavaScript projects: its polyfills in the real engine, and its errors.
// $OUTBOXD names the binary, by default that of Cargo's last debug build.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { results } from './like-node.js';

const here = dirname(fileURLToPath(import.meta.url));
const outboxd = resolve(
  process.env.OUTBOXD ?? join(process.env.CARGO_TARGET_DIR ?? join(here, '../../../target'), 'debug/outboxd'),
);
const scratch = mkdtempSync(join(tmpdir(), 'outboxd-bundler-'));

let reported;
const server = createServer(async (request, response) => {
  const { method, url, headers } = request;
  const body = await text(request);
  if (url === '/report') reported = JSON.parse(body);
  response.writeHead(url === '/missing' ? 404 : 200, { 'set-cookie': ['a=1', 'b=2'] });
  response.end(JSON.stringify({ method, url, body, type: headers['content-type'], authorization: headers.authorization }));
});
await once(server.listen(0, '127.0.0.1').unref(), 'listening');
const api = `http://127.0.0.1:${server.address().port}`;

after(() => rmSync(scratch, { recursive: true }));

function run(cwd, program, ...args) {
  // Without a snapshot, all builds share one compiled engine.
  const env = { OUTBOXD_CACHE: join(scratch, 'cache'), ...process.env, OUTBOXD: outboxd, OUTBOXD_DEV: '1' };
  return new Promise((done) => {
    execFile(program, args, { cwd, env }, (error, stdout, stderr) => done({ ok: !error, stdout, stderr }));
  });
}

/** Builds a new project with these files. Packages go in `lib/node_modules`. */
async function build(files, locales) {
  const parent = mkdtempSync(join(scratch, 'project-'));
  const created = await run(parent, join(here, 'project'), 'orders');
  assert(created.ok, created.stderr);
  const folder = join(parent, 'orders');
  const manifest = `[limits]\ndeadline = "2m"\ncpu = "10s"\n[settings]\napi = "${api}"\n`;
  const settings = JSON.stringify({ type: 'module', outboxd: { locales } });
  for (const [name, contents] of Object.entries({ 'orders.toml': manifest, 'package.json': settings, ...files })) {
    mkdirSync(dirname(join(folder, name)), { recursive: true });
    writeFileSync(join(folder, name), contents);
  }
  return { folder, ...(await run(folder, './build')) };
}

async function invoke(files, locales) {
  const { folder, ok, stderr } = await build(files, locales);
  assert(ok, stderr);
  const invoked = await run(folder, outboxd, 'plugin', 'invoke', 'orders.wasm', '--payload', '{}', '--allow', api, '--json');
  assert(invoked.stdout, invoked.stderr);
  return JSON.parse(invoked.stdout);
}

/** Returns the value of each expression in a plugin, or the message that it throws. */
async function evaluate(expressions, { imports = '', files = {}, locales } = {}) {
  const handler = `import { post, secret, setting } from 'outboxd';
    ${imports}
    const attempt = (work) => Promise.resolve().then(work).catch((error) => error.message);
    export async function handle() {
      post(setting('api') + '/report', await Promise.all([${expressions.map((each) => `attempt(() => ${each})`)}]));
    }`;
  const { outcome, error } = await invoke({ 'plugin.js': handler, ...files }, locales);
  assert.equal(outcome, 'success', error);
  return reported;
}

async function assertValues(expected, options) {
  const values = await evaluate(Object.keys(expected), options);
  assert.deepEqual(Object.fromEntries(Object.keys(expected).map((each, index) => [each, values[index]])), expected);
}

const library = (source) => ({
  'lib/node_modules/old/package.json': '{}',
  'lib/index.js': "export { default } from 'old';",
  'lib/node_modules/old/index.js': source,
});

test('the libraries are tested with the versions of the templates', () => {
  const read = (file) => JSON.parse(readFileSync(join(here, file), 'utf8'));
  const tested = read('package.json').dependencies;
  for (const language of ['js', 'ts']) {
    const { typescript: _, ...pins } = read(`../../../plugins/templates/${language}/package.json`).devDependencies;
    assert.deepEqual({ ...tested, ...pins }, tested);
  }
  const intl = readFileSync(join(here, '../../../plugins/templates/js/bundler/intl.mjs'), 'utf8');
  for (const [, name, version] of intl.matchAll(/'(@formatjs\S+)': '(\S+)'/g)) assert.equal(tested[name], version);
  assert.doesNotMatch(readFileSync(join(here, 'package-lock.json'), 'utf8'), /"resolved"/);
});

test('polyfills give the results of Node.js', async () => {
  const files = { 'like-node.js': readFileSync(join(here, 'like-node.js')) };

  const [actual] = await evaluate([`results('${api}')`], { imports: "import { results } from './like-node.js';", files });

  assert.deepEqual(
    Object.values(actual).filter((result) => result.failed),
    [],
  );
  assert.deepEqual(actual, JSON.parse(JSON.stringify(await results(api))));
});

test('a handler without libraries gets no polyfills', async () => {
  const handler = "import { log } from 'outboxd';\n// No Buffer or process.\nexport const handle = () => log('hello');";

  const { folder, stderr } = await build({ 'plugin.js': handler });

  assert.deepEqual(JSON.parse(readFileSync(join(folder, '.build/bundle.js.map'), 'utf8')).sources, ['plugin.js'], stderr);
});

test('a package loads with unsupported modules, and throws when it calls them', async () => {
  const source = `const fs = require('fs'), net = require('node:net'), crypto = require('crypto'), https = require('https');
    class Socket extends net.Socket {}
    setTimeout(() => { throw new Error('an unref timer fired'); }, 600000).unref();
    module.exports = { fs, net, crypto, https, Socket, read: require('util').promisify(fs.readFile), self: globalThis };`;
  const missing = (what) => `${what} is not available in an outboxd plugin`;
  await assertValues(
    {
      "old.fs.existsSync('.env')": false,
      "old.read('.env')": missing('fs.readFile'),
      "old.fs.promises.readFile('.env')": missing('fs/promises.readFile'),
      'new old.Socket()': missing('net.Socket'),
      "['1.2.3.4', '1.2.3.256', '::1', '1::2::3'].map(old.net.isIP)": [4, 0, 6, 0],
      "old.crypto.createSign('RSA-SHA256')": missing('crypto.createSign'),
      "old.crypto.createHash('whirlpool')": missing('the hash "whirlpool"'),
      "old.crypto.createHmac('sha256', secret('KEY'))":
        'the key is a placeholder, not the secret: pass readSecret(name), or sign with hmacSha256 from "outboxd:plugin/secrets@1.3.0"',
      "old.https.request({ host: '127.0.0.1', agent: new old.https.Agent({ cert: 'x' }) })": missing(
        'the option "cert" of http.request',
      ),
      'new old.self.WebSocket()': missing('WebSocket'),
      "new old.self.DOMParser().parseFromString('<a>b</a>', 'text/xml').documentElement.textContent": 'b',
    },
    { imports: "import old from './lib/index.js';", files: library(source) },
  );
});

test('a form of the package form-data is uploaded by fetch and by axios', async () => {
  const imports = `import axios from 'axios';
    import FormData from 'form-data';
    const form = () => ((form) => (form.append('file', Buffer.from('the invoice'), 'invoice.txt'), form))(new FormData());`;

  const uploads = await evaluate(
    [
      `fetch('${api}', { method: 'POST', body: form() }).then((response) => response.json())`,
      `axios.post('${api}', form()).then((response) => response.data)`,
      `((form) => axios.post('${api}', form, { headers: form.getHeaders() }))(form()).then((response) => response.data)`,
    ],
    { imports },
  );

  for (const { type, body } of uploads) {
    const [, boundary] = /^multipart\/form-data; boundary=(.+)/.exec(type) ?? assert.fail(JSON.stringify(uploads));
    assert(body.endsWith(`the invoice\r\n--${boundary}--\r\n`), body);
  }
});

test('a package sees no stand-in for a function that it tests for, and gets undici, Atomics and form-data', async () => {
  const source = `const http = require('http'), FormData = require('form-data'), undici = require('undici');
    const form = () => ((form) => (form.append('file', Buffer.from([0, 255])), form))(new FormData());
    module.exports = { validates: typeof http.validateHeaderName === 'function', form, undici, Atomics };`;
  await assertValues(
    {
      'old.validates': false,
      'old.form().getBuffer().includes(Buffer.from([13, 10, 0, 255, 13, 10]))': true,
      "old.undici.request(setting('api'), { dispatcher: new old.undici.Agent() }).then(({ statusCode }) => statusCode)": 200,
      '((array) => [old.Atomics.add(array, 0, 2), array[0]])(Int32Array.of(1))': [1, 3],
    },
    { imports: "import old from './lib/index.js';", files: library(source) },
  );
});

test("one package's test for a function does not keep another from loading, or from using a secret key", async () => {
  const source = `const crypto = require('crypto'), { promisify } = require('util');
    module.exports = { sign: Math.sign || (() => 0), signs: promisify(crypto.sign.bind(crypto)), hasKeys: typeof crypto.createPublicKey === 'function' };`;
  await assertValues(
    {
      'old.signs()': 'crypto.sign is not available in an outboxd plugin',
      'old.hasKeys': true,
    },
    { imports: "import old from './lib/index.js';", files: library(source) },
  );
});

test('a stack trace names the line in the project', async () => {
  const handler = "import old from './lib/index.js';\n\nexport function handle() {\n  old();\n}";

  const { outcome, error } = await invoke({ 'plugin.js': handler, ...library('module.exports = () => Buffer.from(7);') });

  assert.equal(outcome, 'fault');
  assert.match(error, /^TypeError: .*\n +at handle \(plugin\.js:4\)$/);
});

test('Intl formats for the named locales in every time zone, and throws for others', async () => {
  const night = 'new Date(Date.UTC(2026, 6, 1, 23))';
  const unknown = (tag) => `the plugin has no data for the locale "${tag}": add it to "locales" in package.json`;
  await assertValues(
    {
      "(1234.5).toLocaleString('de')": '1.234,5',
      '(1234.5).toLocaleString()': '1,234.5',
      "Intl.NumberFormat(['fr', 'de-de']).format(1234n)": '1.234',
      [`${night}.toLocaleString('de-DE', { timeZone: 'Europe/Berlin' })`]: '2.7.2026, 01:00:00',
      [`${night}.toLocaleString('de-DE', { timeZone: 'Asia/Calcutta' })`]: '2.7.2026, 04:30:00',
      "new Date(Date.UTC(2077, 6, 1, 23)).toLocaleTimeString('de', { timeZone: 'America/New_York' })": '19:00:00',
      [`${night}.toLocaleDateString()`]: '7/1/2026',
      "new Intl.RelativeTimeFormat('de', { numeric: 'auto' }).format(-1, 'day')": 'gestern',
      [`${night}.toLocaleString('de', { weekday: 'long', month: 'long', day: 'numeric', hour: '2-digit', minute: '2-digit' })`]:
        'Mittwoch, 1. Juli um 23:00',
      "new Intl.ListFormat('de').format(['a', 'b'])": 'a und b',
      "new Intl.PluralRules('en', { type: 'ordinal' }).select(2)": 'two',
      "new Intl.NumberFormat('de-CH')": unknown('de-CH'),
      "(1).toLocaleString('fr')": unknown('fr'),
      [`${night}.toLocaleDateString('en-GB')`]: unknown('en-GB'),
      [`${night}.toLocaleDateString('de', { timeZone: 'Europe/Atlantis' })`]: 'Invalid timeZoneName',
      [`${night}.toLocaleDateString('de-u-ca-japanese')`]: `the calendar "japanese" is not available in a plugin: pass { calendar: 'gregory' }`,
    },
    { locales: ['de-DE'] },
  );
});

const HANDLE = 'export function handle() {}';
const MISTAKES = [
  [
    { 'plugin.js': `import fs from 'fs';\nfs.readFileSync('a');\n${HANDLE}` },
    undefined,
    /"fs" is not available: a plugin has no files.*plugin\.js:1:/s,
  ],
  [
    { 'plugin.js': `require('node:child_process');\n${HANDLE}` },
    undefined,
    /"node:child_process" is not available: a plugin cannot start/,
  ],
  [
    { 'plugin.js': `import './lib/index.js';\n${HANDLE}`, ...library("require('./a.node');"), 'lib/node_modules/old/a.node': '' },
    undefined,
    /a\.node is compiled code/,
  ],
  [
    { 'plugin.js': `(1).toLocaleString('de');\n${HANDLE}` },
    undefined,
    /^error: plugin\.js uses \.toLocaleString, which needs locale data/,
  ],
  [{}, ['de_DE'], /^error: "de_DE" in "locales" of package\.json is not a language tag/],
  [{}, ['xx'], /^error: there is no locale data for "xx"/],
  [{}, 'de', /^error: "locales" in package\.json must be a list/],
];
for (const [files, locales, message] of MISTAKES) {
  test(`the build fails with ${message}`, async () => {
    const { ok, stderr } = await build(files, locales);

    assert(!ok);
    assert.match(stderr, message);
  });
}
