/** What is refused, each by one line that says what to do. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import BetterSqlite3 from 'better-sqlite3';
import { drizzle as onSingleStore } from 'drizzle-orm/singlestore';
import { drizzle as onCockroach } from 'drizzle-orm-1/cockroach';
import knex from 'knex';
import { DummyDriver, Kysely, MssqlDialect } from 'kysely';
import mysql from 'mysql2';
import { fromQuery, Invalid, type PublishOptions, publish } from 'outboxd-client';
import pg from 'pg';
import postgres from 'postgres';
import { Sequelize, Transaction } from 'sequelize';
import { DataSource } from 'typeorm';
import { MYSQL_LOGIN, SQLITE_FILE } from './databases.js';

const typeorm = new DataSource({ type: 'postgres' });
const sequelize = new Sequelize({ dialect: 'postgres' });
const mssql = Object.assign(new MssqlDialect({} as never), { createDriver: () => new DummyDriver() });

const CONNECTIONS: [name: string, connection: unknown, line: string | RegExp][] = [
  ['a pool', new pg.Pool(), /^a pool has many connections: take one by "await pool.connect\(\)"/],
  ['a pool of mysql2', mysql.createPool(MYSQL_LOGIN), /take one by "await pool.getConnection\(\)"/],
  ['a pool of mysql2/promise', mysql.createPool(MYSQL_LOGIN).promise(), /take one by "await pool.getConnection\(\)"/],
  [
    'another driver',
    { beginTransaction() {}, query() {}, connect() {}, prepare() {} },
    /, or fromQuery\(…\) for any other library$/,
  ],
  ['an older pg', { query() {}, connectionParameters: {} }, /: install pg 8.21 or newer$/],
  ['a promise', Promise.resolve(), 'the connection is a promise; await it'],
  ['a data source of TypeORM', typeorm, /^TypeORM needs a query function: pass fromQuery\(/],
  ['an entity manager of TypeORM', typeorm.manager, /^TypeORM needs a query function/],
  ['a query runner of TypeORM', typeorm.createQueryRunner(), /^TypeORM needs a query function/],
  ['Sequelize', sequelize, /^Sequelize needs a query function: pass fromQuery\(/],
  ['a transaction of Sequelize', new Transaction(sequelize, {}), /^Sequelize needs a query function/],
  ['postgres.js', postgres(), /^postgres.js needs a query function: pass fromQuery\('postgres', /],
  ['Knex on SQL Server', knex({ client: 'mssql' }), /^this is a connection to mssql; outboxd keeps its table in PostgreSQL/],
  ['Kysely on SQL Server', new Kysely({ dialect: mssql }), /^this Kysely dialect is not supported/],
  ['Drizzle on SingleStore', onSingleStore.mock(), /^this is a connection to SingleStore; /],
  ['Drizzle on CockroachDB', onCockroach.mock(), /^this is a connection to Cockroach; /],
  ['nothing', undefined, /^the connection is undefined; pass a client of pg, /],
  ['a text', 'postgres://', /^the connection is of type String; pass a client of pg, /],
];

for (const [name, connection, line] of CONNECTIONS) {
  test(`no connection: ${name}`, () => {
    assert.throws(() => publish(connection as pg.Client, 'orders.created', 1), { name: 'Invalid', message: line });
  });
}

test('fromQuery checks its arguments', () => {
  assert.throws(() => fromQuery('mariadb' as never, () => []), /is "mariadb"; pass "postgres", "mysql" \(also for MariaDB\) or/);
  assert.throws(() => fromQuery('mysql', {} as never), /the query of fromQuery is of type Object; pass \(sql, values\) => rows/);
});

for (const database of ['postgres', 'mysql', 'sqlite'] as const) {
  test(`a query function that does not return the result is refused: ${database}`, async () => {
    const nothing = fromQuery(database, async () => {});
    const count = fromQuery(database, async () => 1);

    await assert.rejects(publish(nothing, 'orders.created', 1), /^Invalid: the query function returned nothing; return the/);
    if (database !== 'mysql')
      await assert.rejects(publish(count, 'orders.created', 1), /^Invalid: a query's result is of type number/);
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
  [{ payload: Promise.resolve(1) }, 'the payload is not JSON: it is of type Promise, and would be written as {}; await it'],
  [{ payload: new ArrayBuffer(1) }, /: it is of type ArrayBuffer, and would be written as {}; convert it to plain data$/],
  [{ payload: new Map([[{}, 1]]) }, /: a Map has a key that is of type Object; use strings as keys, or pass \[...map\]$/],
  [{ payload: new Map().set(1, 'a').set('1', 'b') }, /: a Map has the key "1" twice; pass \[...map\]$/],
  [{ payload: new Set([Object(Number.NaN)]) }, /: NaN is not a valid JSON number$/],
  [{ payload: undefined }, 'the payload is not JSON: it is undefined'],
  [{ payload: { at: Number.NaN } }, 'the payload is not JSON: NaN is not a valid JSON number'],
  [{ encode: 'hex' }, 'encode is of type string; pass a function'],
  [{ payload: 7n, encode: () => assert.fail('no form') }, 'the payload is not JSON: no form'],
  [{ payload: 7n, encode: () => Number.NaN }, 'the payload is not JSON: NaN is not a valid JSON number'],
  [{ payload: cycle }, /^the payload is not JSON: Converting circular structure to JSON.*$/],
  [{ payload: Buffer.from('{') }, /^the payload is not JSON: Expected property name or '}' in JSON at position 1.*$/],
  [
    { payload: Buffer.from([0xff]) },
    /^the payload is not JSON: The encoded data was not valid for encoding utf-8; to publish bytes, pass contentType$/,
  ],
  [
    { payload: 'ä'.repeat(7), payloadMax: 15 },
    'the payload has 16 bytes, more than the 15 that are allowed; store the data elsewhere and publish a reference to it',
  ],
  [{ delayMs: '5' }, 'delayMs is of type string; pass a number of milliseconds'],
  [{ delayMs: Number.NaN }, 'delayMs is NaN; pass a number of milliseconds'],
  [{ id: '7' }, 'the id "7" is not a valid UUID'],
  [
    { table: 'outbox; drop table orders' },
    'table "outbox; drop table orders" is not a valid name: write table or schema.table, and put a part with other characters ' +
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
