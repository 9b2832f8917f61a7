/** What every driver keeps: a message and its order are there together, or neither is. */
import assert from 'node:assert/strict';
import { randomInt, randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { Invalid, type NewMessage, type PgClient, type Published, publish, publishMany } from 'outboxd-client';
import { andThen, DRIVERS, MYSQL_URL, outboxd, type Stage } from './stages.js';

function onEveryDriver(name: string, run: (stage: Stage, topic: string) => Promise<void>): void {
  for (const [driver, open] of Object.entries(DRIVERS)) {
    test(`${name}: ${driver}`, async () => {
      const stage = await open();
      try {
        await run(stage, `orders.${randomUUID()}`);
      } finally {
        await stage.close();
      }
    });
  }
}

const newOrder = () => randomInt(2 ** 40);

onEveryDriver('outboxd lists what was committed', async (stage, topic) => {
  const options = { key: 'customer 7', headers: { trace: 'a"b' }, expiresMs: 86_400_000 };
  const payload = { größe: '100%s :a $1 ?' };
  const published = (await stage.placeOrder(newOrder(), (tx) => publish(tx, topic, payload, options))) as Published;

  const listed: { id: string }[] = outboxd(stage, ['messages', 'list', '--topic', topic]);
  assert.deepEqual(
    listed.map((message) => message.id),
    [published.id],
  );
  const message = outboxd(stage, ['messages', 'show', published.id]);
  assert.equal(message.state, 'pending');
  assert.equal(message.payload, '{"größe":"100%s :a $1 ?"}');
  assert.equal(message.key, 'customer 7');
  assert.deepEqual(message.headers, { trace: 'a"b' });
});

onEveryDriver('a payload arrives byte for byte', async (stage, topic) => {
  const payload = String.raw`{"b": 12345678901234567890.10,  "a": "\u00e9 é 😀 \\ \" '", "b": 1E2} `;
  const options = { key: '😀 ', headers: { é: '😀' } };
  const { id } = (await stage.placeOrder(newOrder(), (tx) => publish(tx, topic, Buffer.from(payload), options))) as Published;

  const message = outboxd(stage, ['messages', 'show', id]);
  assert.deepEqual([message.payload, message.key, message.headers], [payload, options.key, options.headers]);
});

onEveryDriver('a rolled back transaction leaves no message', async (stage, topic) => {
  const crash = () => {
    throw new Error('the application fails after it published');
  };
  await assert.rejects(
    async () => stage.placeOrder(newOrder(), (tx) => andThen(publish(tx, topic, 1), crash)),
    /the application fails after it published/,
  );

  assert.deepEqual(outboxd(stage, ['messages', 'list', '--topic', topic]), []);
});

onEveryDriver('publishing outside a transaction is refused', async (stage, topic) => {
  const refusal = (error: unknown) =>
    error instanceof Invalid && /^no transaction is open: write your rows and publish (after|on) /.test(error.message);
  await assert.rejects(async () => publish(stage.outside as PgClient, topic, 1), refusal);

  assert.deepEqual(outboxd(stage, ['messages', 'list', '--topic', topic]), []);
});

onEveryDriver('many messages keep their order and answer duplicates', async (stage, topic) => {
  const dedupKey = (n: number) => (n === 0 || n > 1190 ? String(n % 1200) : undefined);
  const messages = Array.from({ length: 1201 }, (_, n): NewMessage => ({ topic, payload: n, dedupKey: dedupKey(n) }));
  const table = String(process.env[stage.database === MYSQL_URL ? 'MYSQL_ODD_TABLE' : 'ODD_TABLE']);
  const published = (await stage.placeOrder(newOrder(), (tx) => publishMany(tx, messages, { table }))) as Published[];

  const ids = published.slice(0, 1200).map((each) => each.id);
  assert.deepEqual(ids, ids.toSorted());
  assert.ok(published.slice(0, 1200).every((each) => each.insertion === 'inserted'));
  assert.deepEqual(published[1200], { id: ids[0], insertion: 'duplicate' });
  assert.equal(outboxd(stage, ['messages', 'list', '--topic', topic, '--limit', '1'], table)[0].id, ids[1199]);
});

onEveryDriver('no messages are published as well', async (stage) => {
  assert.deepEqual(await stage.placeOrder(newOrder(), (tx) => andThen(publishMany(tx, []), (published) => published)), []);
});

onEveryDriver('an id that is taken is refused', async (stage, topic) => {
  const id = randomUUID();
  const twice = (tx: PgClient) => andThen(publish(tx, topic, 1, { id }), () => publish(tx, topic, 2, { id }));

  await assert.rejects(async () => stage.placeOrder(newOrder(), twice), {
    name: 'Invalid',
    message: /is taken by another message; give each an id of its own/,
  });
});
