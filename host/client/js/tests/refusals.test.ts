/** What is refused, each by one line that says what to do. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import BetterSqlite3 from 'better-sqlite3';
import mysql from 'mysql2';
import { Invalid, type PublishOptions, publish } from 'outboxd-client';
import pg from 'pg';
import { MYSQL_LOGIN, SQLITE_FILE } from './databases.js';

const CONNECTIONS: [name: string, connection: unknown, line: string | RegExp][] = [
  ['a pool', new pg.Pool(), /^a pool has many connections: take one by "await pool.connect\(\)"/],
  ['a pool of mysql2', mysql.createPool(MYSQL_LOGIN), /take one by "await pool.getConnection\(\)"/],
  ['a pool of mysql2/promise', mysql.createPool(MYSQL_LOGIN).promise(), /take one by "await pool.getConnection\(\)"/],
  ['another driver of MySQL', { beginTransaction: () => {} }, /: pass a connection of mysql2, or call outbox_publish$/],
  ['an older pg', { query: () => {}, connect: () => {} }, /: install pg 8.21 or newer$/],
  ['an older node:sqlite', { prepare: () => {} }, /: use Node.js 22.16 or newer$/],
  ['nothing', undefined, /^the connection is undefined; pass a client of pg, /],
  ['a text', 'postgres://', /^the connection is of type String; pass a client of pg, /],
];

for (const [name, connection, line] of CONNECTIONS) {
  test(`no connection: ${name}`, () => {
    assert.throws(() => publish(connection as pg.Client, 'orders.created', 1), { name: 'Invalid', message: line });
  });
}

const cycle: Record<string, unknown> = {};
cycle['cycle'] = cycle;

const MESSAGES: [fields: { topic?: unknown; payload?: unknown } & Record<string, unknown>, line: string | RegExp][] = [
  [{ topic: '' }, 'the topic is empty'],
  [{ topic: 'a\0' }, String.raw`the topic "a\u0000" contains a NUL`],
  [{ topic: 7 }, 'the topic is of type number; pass a string'],
  [{ topic: undefined }, 'the topic is undefined; pass a string'],
  [{ topic: 'a\ud800' }, String.raw`the topic "a\ud800" contains half a character (a lone surrogate)`],
  [{ key: '\0' }, String.raw`the key "\u0000" contains a NUL`],
  [{ key: 7 }, 'the key is of type number; pass a string'],
  [{ dedupKey: '\0' }, String.raw`the dedup key "\u0000" contains a NUL`],
  [{ headers: { tries: 3 } }, 'the header "tries" is of type number; pass a string'],
  [{ headers: { h: '\0' } }, 'the header "h" contains a NUL'],
  [{ headers: ['h'] }, 'the headers are of type Array; pass an object of texts'],
  [{ headers: new Set(['h']) }, 'the headers are of type Set; pass an object of texts'],
  [{ headers: new Map([['tries', 3]]) }, 'the header "tries" is of type number; pass a string'],
  [{ headers: new URLSearchParams('h=1&h=2') }, 'the header "h" has several values; join them into one'],
  [{ payload: Promise.resolve(1) }, 'the payload is not JSON: a value of type Promise would be written as {}; await it'],
  [{ payload: new ArrayBuffer(1) }, /: a value of type ArrayBuffer would be written as {}; convert it to plain data$/],
  [{ payload: new Map([[{}, 1]]) }, /: a Map has a key that is of type Object; use strings as keys, or pass \[...map\]$/],
  [{ payload: new Map().set(1, 'a').set('1', 'b') }, /: a Map has the key "1" twice; pass \[...map\]$/],
  [{ payload: new Set([Object(Number.NaN)]) }, /: NaN is no number of JSON$/],
  [{ payload: undefined }, 'the payload is not JSON: it is undefined'],
  [{ payload: { at: Number.NaN } }, 'the payload is not JSON: NaN is no number of JSON'],
  [{ payload: 7n }, /^the payload is not JSON: Do not know how to serialize a BigInt$/],
  [{ payload: cycle }, /^the payload is not JSON: Converting circular structure to JSON.*$/],
  [{ payload: Buffer.from('{') }, /^the payload is not JSON: Expected property name or '}' in JSON at position 1.*$/],
  [{ payload: Buffer.from([0xff]) }, /^the payload is not JSON: The encoded data was not valid for encoding utf-8$/],
  [
    { payload: 'ä'.repeat(7), payloadMax: 15 },
    'the payload has 16 bytes, more than the 15 that are allowed; store the data elsewhere and publish a reference to it',
  ],
  [{ delayMs: '5' }, 'delayMs is of type string; pass a number of milliseconds'],
  [{ delayMs: Number.NaN }, 'delayMs is NaN; pass a number of milliseconds'],
  [{ expiresMs: -1 }, 'expiresMs is negative: -1'],
  [{ id: '7' }, 'the id "7" is no UUID'],
  [
    { table: 'outbox; drop table orders' },
    'table "outbox; drop table orders" is no name: write table or schema.table, and put a part with other characters ' +
      'than letters, digits, "_", "$" and "-" in double quotes',
  ],
  [{ table: 'x'.repeat(64) }, `table "${'x'.repeat(64)}": a name has at most 63 bytes`],
];

for (const [fields, line] of MESSAGES) {
  test(`no message: ${line}`, () => {
    const { topic, payload, ...options } = { topic: 'orders.created', payload: 1, ...fields };
    const database = new BetterSqlite3(SQLITE_FILE);
    database.exec('begin');

    assert.throws(() => publish(database, topic as string, payload, options as PublishOptions), {
      name: 'Invalid',
      message: line,
    });

    database.close();
  });
}

test('a refusal is a PublishError', () => {
  assert.throws(() => publish(undefined as never, 'orders.created', 1), Invalid);
});
