/** Managing endpoints on every driver. tests/store/endpoints covers the routines' rules. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { inspect } from 'node:util';
import { endpoints, type PgClient } from 'outboxd-client';
import { assertPublished } from 'outboxd-client/testing';
import { drive, type Steps, type Transaction } from './stage.js';
import { TESTED_DRIVERS } from './stages.js';

const table = 'cancellable';
const url = 'https://acme.example/hooks?a=$1&b=:c';
const secret = `whsec_${'c2VjcmV0'.repeat(4)}`;
const config = { filter: { 'payload.city': ['Köln $1 ?', '\\u0000'], 'payload.id': { min: 2n ** 53n + 1n } }, format: 'slack' };
const HOUR_MS = 3_600_000;

for (const [name, driver] of TESTED_DRIVERS) {
  test(`endpoints change with the caller's transaction: ${name}`, async (context) => {
    const stage = await driver.open();
    context.after(() => stage.close());
    const of = { tenant: `Äcme ☃ ${randomUUID()}`, table };
    const alone = async <Value>(call: (connection: PgClient) => Promise<Value>) =>
      (await stage.transaction((tx) => call(tx.connection))) as Value;
    const settings = { url, topics: ['ü.*', 'a,"b"'], headers: { 'x-key': "? 'a' \\" } };

    const added = await alone((tx) => endpoints.add(tx, { ...of, ...settings }));
    const own = { ...of, id: added.id };
    function* changeAndFail({ connection }: Transaction): Steps {
      const both = [endpoints.add(connection, { ...of, url }), endpoints.add(connection, { ...of, url })];
      const [first, second] = [yield both[0], yield both[1]] as endpoints.AddedEndpoint[];
      assert.notEqual(first?.id, second?.id);
      yield endpoints.configure(connection, { ...own, config });
      yield endpoints.delete(connection, own);
      throw new RangeError('roll back');
    }
    await assert.rejects(async () => stage.transaction((tx) => drive(changeAndFail(tx))), RangeError);
    await assert.rejects(async () => endpoints.add(stage.outside as PgClient, { ...of, url }));

    const listed = await endpoints.list(stage.outside as object, of);
    assert.deepEqual(
      listed.map(({ id, url, topics, headers }) => ({ id, url, topics, headers })),
      [{ id: added.id, ...settings }],
    );
    assert.match(added.secret, /^whsec_[A-Za-z0-9+/]{32}$/);

    assert.deepEqual(listed[0]?.config, {});
    await alone((tx) => endpoints.configure(tx, { ...own, config }));
    await assert.rejects(
      alone((tx) => endpoints.configure(tx, { ...own, config: { filter: { 'payload.city': [] } } })),
      { name: 'InvalidEndpoint', message: /^invalid endpoint filter: give each field a value.* 9\}$/ },
    );
    await alone((tx) => endpoints.update(tx, { ...own, headers: {} }));
    assert.equal(await alone((tx) => endpoints.rotate(tx, { ...own, graceMs: 2 * HOUR_MS, secret })), secret);
    const sent = await alone((tx) => endpoints.sendTest(tx, own));
    const expected = { table, payload: { data: { endpoint_id: added.id } } };
    assert.equal((await assertPublished(stage.outside as object, 'outboxd.endpoint.test', expected)).id, sent);
    await alone((tx) => endpoints.disable(tx, { ...own, reason: 'ünpaid' }));
    const found = await alone((tx) => endpoints.get(tx, own));
    assert.deepEqual([found?.url, found?.headers, found?.state, found?.disabledReason], [url, {}, 'disabled', 'ünpaid']);
    assert.deepEqual(found?.config, config);
    assert.equal(Math.round((Number(found?.previousSecretExpiresAt) - Date.now()) / HOUR_MS), 2);

    const disabled = { name: 'InvalidEndpoint', message: 'the endpoint is disabled; enable it before you send a test event' };
    await assert.rejects(
      alone((tx) => endpoints.sendTest(tx, own)),
      disabled,
    );
    await assert.rejects(
      alone((tx) => endpoints.enable(tx, { ...own, tenant: 'other' })),
      { name: 'EndpointNotFound' },
    );
    const refused = await alone((tx) => endpoints.add(tx, { ...of, url: 'acme.example', secret })).catch((error) => error);
    assert.match(String(refused), /^InvalidEndpoint: invalid endpoint URL: .* fragment$/);
    assert.doesNotMatch(inspect(refused), /whsec_/);

    await alone((tx) => endpoints.enable(tx, own));
    assert.equal((await alone((tx) => endpoints.get(tx, own)))?.state, 'enabled');
    await alone((tx) => endpoints.delete(tx, own));
    assert.equal(await alone((tx) => endpoints.get(tx, own)), undefined);
  });
}

test('bad input gets one line', () => {
  const cases: [object, string][] = [
    [{ url: undefined }, "the endpoint's URL is undefined; pass a string"],
    [{ url: 'https://a.example/\0' }, "the endpoint's URL contains a NUL"],
    [{ topics: 'orders.*' }, 'invalid endpoint topics: pass an array, as in ["orders.*"]'],
    [{ headers: { a: 1 } }, "the endpoint's header value is of type number; pass a string"],
    [{ headers: new Map([['a', 'b']]) }, 'invalid endpoint headers: pass a plain object of strings'],
  ];
  for (const [options, message] of cases) {
    const add = () => endpoints.add({} as PgClient, { tenant: 'acme', url, ...options });
    assert.throws(add, { name: 'InvalidEndpoint', message });
  }
});

test('a filter that JSON would change is refused', () => {
  const filters = [new Map([['payload.a', 1]]), { 'payload.a': undefined }, { 'payload.a': Number.NaN }, { 'payload.a': '\0' }];
  for (const filter of filters) {
    const change = { tenant: 'acme', id: 'ep_1', config: { filter } as endpoints.EndpointConfig };
    assert.throws(() => endpoints.configure({} as PgClient, change), { name: 'InvalidEndpoint', message: /config/ });
  }
});
