// Runs in a project: what only the fake host has to get right.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { test } from 'node:test';
import axios from 'axios';
import ky from 'ky';
import { post, secret } from 'outboxd';
import { deliver } from 'outboxd/testing';
import Stripe from 'stripe';

const server = createServer(() => assert.fail('a connection has reached the server'));
await once(server.listen(0, '127.0.0.1').unref(), 'listening');
const { port } = server.address();
const api = `https://127.0.0.1:${port}`;

const stripe = new Stripe(secret('KEY'), { host: '127.0.0.1', port, maxNetworkRetries: 0 });
const headers = { authorization: `Bearer ${secret('KEY')}` };
const clients = {
  stripe: () => stripe.customers.create({ name: 'a' }),
  axios: async () => (await axios.post(`${api}/v1/customers`, 'name=a', { headers })).data,
  ky: () => ky.post(`${api}/v1/customers`, { body: 'name=a', headers }).json(),
};

for (const [name, create] of Object.entries(clients)) {
  test(`${name} gets the replies, and fails without one`, async () => {
    const handle = async () => assert.equal((await create()).id, 'c-1');

    const { error, requests } = await deliver(handle, { replies: [{ body: { id: 'c-1' } }] });

    assert.equal(error, undefined);
    const sent = requests.map(({ url, headers, body }) => [url, headers.authorization, body]);
    assert.deepEqual(sent, [[`${api}/v1/customers`, 'Bearer {{secret:KEY}}', 'name=a']]);
    assert.match((await deliver(handle)).error, /connect/);
  });
}

test('a socket is refused, and so is a request outside deliver', async () => {
  assert.match((await deliver(() => connect(port, '127.0.0.1'))).error, /has no network/);
  await assert.rejects(fetch(api), /only available inside handle/);
});

test('a top level gets the settings if deliver waits for its import', async () => {
  const source = `import { cancel, setting } from 'outboxd';
    const both: string = setting('a') + process.env.b;
    export const handle = () => cancel(both);`;
  writeFileSync('early.ts', source);

  const { error } = await deliver(import('./early.ts'), { settings: { a: '1', b: '2' } });

  assert.equal(error, '12');
  assert.ok(process.env.PATH);
});

test('mocked timers do not hold up a request', async ({ mock }) => {
  mock.timers.enable();

  const { outcome } = await deliver(async () => void (await fetch(api)), { replies: [{}] });

  assert.equal(outcome, 'success');
});

test('a second parameter is pointed to setting', async () => {
  const { error } = await deliver((_, env) => env.API_KEY);

  assert.match(error, /gets only the message: import setting/);
});

test('a misspelled key is rejected', async () => {
  await assert.rejects(
    deliver(() => {}, { responses: [] }),
    /unknown option "responses"; known: .*replies/,
  );
});

test("the manifest's opt-outs apply, except to a status that was never read", async () => {
  const warnings = { unhandled_failure: false, idempotency_key: false };
  const send = (body) => post(api, body, { 'idempotency-key': 'a' });
  const outcomeOf = async (handle, ...replies) => (await deliver(handle, { warnings, replies })).outcome;

  assert.equal(await outcomeOf(() => void [1, 2].map(send), {}, {}), 'success');
  assert.equal(await outcomeOf(() => void send(1).ok, { status: 503 }), 'success');
  assert.equal(await outcomeOf(() => void send(1), { status: 503 }), 'retry');
});

test('only the present defaults are accepted', async () => {
  assert.equal((await deliver(() => {}, { defaults: '0.7' })).outcome, 'success');
  await assert.rejects(
    deliver(() => {}, { defaults: '0.6' }),
    /upgrading.md/,
  );
});
