/** The options and errors of cancel and replace. The conformance suite covers their transactions. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { type Cancelled, cancel, cancelId, type PgClient, type Published, replace } from 'outboxd-client';
import { assertPublished } from 'outboxd-client/testing';
import { drive, type Steps, type Transaction } from './stage.js';
import { TESTED_DRIVERS } from './stages.js';

const table = 'cancellable';
const HOUR_MS = 3_600_000;

for (const [name, driver] of TESTED_DRIVERS) {
  test(`options reach the outbox, and concurrent calls get their own results: ${name}`, async (context) => {
    const stage = await driver.open();
    context.after(() => stage.close());
    const [topic, large] = [`tëa.${randomUUID()}`, 'é'.repeat(600_000)];
    let id = '';
    function* replaceTwice({ connection }: Transaction): Steps {
      yield replace(connection, topic, 'r', new Uint8Array([255]), { contentType: 'image/png', table });
      const options = { key: 'ü', headers: { a: 'ß' }, delayMs: 2 * HOUR_MS, maxWaitMs: HOUR_MS, payloadMax: 4 << 20, table };
      id = ((yield replace(connection, topic, 'r', large, options)) as Published).id;
    }
    function* cancelTwice({ connection }: Transaction): Steps {
      const [first, second] = [cancel(connection, topic, 'ü', { table }), cancel(connection, topic, 'other', { table })];
      assert.deepEqual([((yield first) as Cancelled).cancelled, ((yield second) as Cancelled).cancelled], [1, 0]);
    }

    await stage.transaction((tx) => drive(replaceTwice(tx)));

    const message = await assertPublished(stage.outside as object, topic, { table });
    assert.deepEqual([message.id, message.payload, message.key, message.headers], [id, large, 'ü', { a: 'ß' }]);
    assert.equal(Math.round((message.delayMs / HOUR_MS) * 6), 6);
    await stage.transaction((tx) => drive(cancelTwice(tx)));
  });
}

test('bad input gets one line', () => {
  const unused = {} as PgClient;
  const cases: [() => unknown, string][] = [
    [
      () => replace(unused, 'a', 'r', 1, { dedupKey: 'd' } as object),
      'a replace key cannot be combined with a dedup key; use one of them',
    ],
    [() => replace(unused, 'a', '', 1), 'the replace key is empty'],
    [() => replace(unused, 'a', 'r', 1, { maxWaitMs: -1 }), 'maxWaitMs is negative: -1'],
    [() => cancel(unused, '', 'k'), 'the topic is empty'],
    [() => cancelId(unused, '7'), 'the id "7" is not a valid UUID'],
  ];
  for (const [call, message] of cases) assert.throws(call, { name: 'Invalid', message });
});
