/** The behaviours that are MySQL's and MariaDB's own: snapshots, locks, times and limits. */
import assert from 'node:assert/strict';
import { type TestContext, test } from 'node:test';
import mysql from 'mysql2/promise';
import { publish, publishMany } from 'outboxd-client';
import { administer, MYSQL_LOGIN } from './databases.js';

/** A connection with autocommit off, which ends with its test. */
async function connected(context: TestContext): Promise<mysql.Connection> {
  const connection = await mysql.createConnection({ ...MYSQL_LOGIN, rowsAsArray: true });
  context.after(() => connection.end());
  await connection.query('set autocommit = 0');
  return connection;
}

async function selected(connection: mysql.Connection, columns: string, topic: string): Promise<unknown> {
  return (await connection.query(`select ${columns} from outbox where topic = ?`, [topic]))[0];
}

test('an open transaction with a duplicate holds no publisher up', async (context) => {
  const [mine, other] = [await connected(context), await connected(context)];
  await publish(mine, 'held', 1, { dedupKey: 'held-2' });
  await mine.commit();

  assert.equal((await publish(mine, 'held', 1, { dedupKey: 'held-2' })).insertion, 'duplicate');
  assert.equal((await publish(other, 'held', 1, { dedupKey: 'held-1' })).insertion, 'inserted');
});

test('times are UTC in any time zone', async (context) => {
  const mine = await connected(context);

  await publish(mine, 'timed', 1, { delayMs: 1500, expiresMs: 1e15 });

  const waits = 'timestampdiff(microsecond, created_at, available_at), timestampdiff(day, created_at, expires_at)';
  assert.deepEqual(await selected(mine, waits, 'timed'), [[1_500_000, 36_500]]);
});

test('many large messages are split into packets that the server takes', async (context) => {
  const mine = await connected(context);

  await publishMany(mine, Array(20).fill({ topic: 'large', payload: '€'.repeat(100_000) }));

  assert.deepEqual(await selected(mine, `count(if(payload = json_quote(repeat('€', 100000)), 1, null))`, 'large'), [[20]]);
});

test('a message beyond a limit is refused before any is written', async (context) => {
  const mine = await connected(context);
  const good = { topic: 'limited', payload: 1 };
  const beside = (fields: object) => publishMany(mine, [good, { ...good, ...fields }], { payloadMax: 8 << 20 });

  await assert.rejects(beside({ key: 'ä'.repeat(501) }), /the key has 1002 bytes; MySQL and MariaDB take at most 1000/);
  await assert.rejects(beside({ payload: 'x'.repeat(3 << 20) }), /more than the server's max_allowed_packet of 4194304/);

  assert.deepEqual(await selected(mine, 'count(*)', 'limited'), [[0]]);
});

test('a deleted message frees its dedup key, also if newer messages exist', async (context) => {
  const mine = await connected(context);
  await publishMany(mine, [
    { topic: 'freed', payload: 1, dedupKey: 'k' },
    { topic: 'later', payload: 1 },
  ]);
  await mine.commit();
  await selected(mine, 'id', 'freed');
  await administer('mysql', `delete from outbox where topic = 'freed'`);

  assert.equal((await publish(mine, 'freed', 2, { dedupKey: 'k' })).insertion, 'inserted');
});

test('a message with a dedup key that the table refuses is an error', async (context) => {
  const mine = await connected(context);
  const tooDeep = Buffer.from('['.repeat(200) + ']'.repeat(200));

  await assert.rejects(publish(mine, 'deep', tooDeep, { dedupKey: 'k' }), /constraint|maximum depth/i);

  assert.deepEqual(await selected(mine, 'count(*)', 'deep'), [[0]]);
});

test('a publish does not disturb the generated id of a concurrent insert', async (context) => {
  const mine = await connected(context);

  const [, [order], , [selectedIds]] = await Promise.all([
    publish(mine, 'concurrent', 1),
    mine.query<mysql.ResultSetHeader>(`insert into conformance_orders (topic, n) values ('concurrent', 1)`),
    publish(mine, 'concurrent', 2, { dedupKey: 'k' }),
    mine.query('select last_insert_id()'),
  ]);

  assert.deepEqual(selectedIds, [[order.insertId]]);
});
