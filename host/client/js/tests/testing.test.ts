/** The test helpers: the outbox that they create, and what their assertions accept. */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { type TestContext, test } from 'node:test';
import BetterSqlite3 from 'better-sqlite3';
import mysql from 'mysql2/promise';
import { outboxTables, publish, publishMany } from 'outboxd-client';
import { assertNotPublished, assertPublished, clearOutbox, createOutbox, type Expected, published } from 'outboxd-client/testing';
import pg from 'pg';
import { administer, type Database, MYSQL_OWNER_LOGIN, SQLITE_FILE, URLS } from './databases.js';
import { andThen } from './stage.js';
import { onEveryDriver, outboxd } from './stages.js';

const newTable = () => `t${randomUUID().slice(0, 8)}`;

// The stages on MySQL use a producer's account, which may neither create nor delete.
await administer('mysql', 'create database if not exists testing');
await administer('mysql', 'grant all on testing.* to shop@localhost');

onEveryDriver('an outbox is created, read and cleared', async (stage, topic) => {
  const [connection, table] = [stage.outside as object, `${stage.database === 'mysql' ? 'testing.' : ''}${newTable()}`];
  const options = { key: '😀 ', headers: { é: 'a"b' }, dedupKey: 'k', delayMs: 60_000 };
  await assert.rejects(published(connection, topic, { table }), /does not exist; run "outboxd migrate", or call createOutbox/);

  await createOutbox(connection, { table });
  await stage.transaction((tx) =>
    andThen(publish(tx.connection, topic, { order: 7n, name: 'é😀%' }, { ...options, table }), () =>
      publish(tx.connection, topic, null, { table }),
    ),
  );
  await createOutbox(connection, { table });

  const [first, second, ...others] = await published(connection, topic, { table });
  assert.match(String(first?.id), /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/);
  assert.deepEqual(first, { id: first?.id, topic, payload: { order: '7', name: 'é😀%' }, ...options });
  assert.deepEqual(
    [second, others],
    [{ id: second?.id, topic, payload: null, key: null, headers: {}, dedupKey: null, delayMs: 0 }, []],
  );
  await clearOutbox(connection, { table });
  await assertNotPublished(connection, undefined, { table });
});

/** A pool, or a connection for SQLite. */
function connect(context: TestContext, database: Database): object {
  if (database === 'sqlite') {
    const file = new BetterSqlite3(SQLITE_FILE);
    context.after(() => file.close());
    return file;
  }
  const pool = database === 'postgres' ? new pg.Pool() : mysql.createPool(MYSQL_OWNER_LOGIN);
  context.after(() => pool.end());
  return pool;
}

function migrate(database: Database, table: string, ...flags: string[]): string {
  const command = ['migrate', ...flags, '--database', URLS[database], '--table', table];
  return execFileSync(String(process.env['OUTBOXD']), command, { env: {}, timeout: 60_000, encoding: 'utf8' });
}

/** The definitions of all objects, or as much of them as one query tells. */
const CATALOG: Record<Database, string> = {
  postgres: `select relname::text from pg_class where relnamespace = 'public'::regnamespace
    union all select pg_get_functiondef(oid) from pg_proc where pronamespace = 'public'::regnamespace
    union all select pg_get_triggerdef(oid) from pg_trigger`,
  mysql: `select concat(table_name, ' ', column_name, ' ', column_type) from information_schema.columns where table_schema = 'shop'
    union all select constraint_name from information_schema.table_constraints where table_schema = 'shop' and constraint_type = 'CHECK'
    union all select concat(routine_name, ' ', routine_comment) from information_schema.routines where routine_schema = 'shop'`,
  sqlite: `select type || ' ' || name from sqlite_master`,
};

for (const database of ['postgres', 'mysql', 'sqlite'] as const) {
  test(`outboxd has nothing to migrate, also if the table's name is long and odd: ${database}`, async (context) => {
    const table = `"${newTable()} it's $1 {{name:}} ${'ä'.repeat(15)}"`;
    const pool = connect(context, database);

    // Like parallel test workers. SQLite's would be processes, since its driver blocks.
    await Promise.all(Array.from({ length: database === 'sqlite' ? 1 : 3 }, () => createOutbox(pool, { table })));

    const readCatalog = () => administer(database, `${CATALOG[database]} order by 1`);
    const catalog = await readCatalog();
    assert.match(migrate(database, table), /is up to date/);
    assert.deepEqual(await readCatalog(), catalog);
    assert.deepEqual(outboxd({ database }, ['messages', 'list'], table), []);
  });

  test(`outboxTables names every table of an outbox: ${database}`, async () => {
    const list = {
      postgres: 'select tablename from pg_tables',
      mysql: `select table_name from information_schema.tables where table_schema = 'shop'`,
      sqlite: `select name from sqlite_master where type in ('table', 'view')`,
    };
    const table = newTable().padEnd(60, 'x');
    migrate(database, table);

    const tables = (await administer(database, list[database])).map(String).filter((name) => name.startsWith(table.slice(0, 9)));

    assert.ok(tables.length > 5);
    assert.deepEqual(
      tables.filter((name) => !outboxTables(table).includes(name)),
      [],
    );
  });

  test(`another table of the outbox's name is left alone: ${database}`, async (context) => {
    await assert.rejects(createOutbox(connect(context, database), { table: 'orders' }), {
      message: 'table "orders" exists without "orders_versions"; drop it, pass another table, or run "outboxd migrate"',
    });
    await assert.rejects(clearOutbox(connect(context, database), { table: 'orders' }), /nothing was deleted/);
  });
}

test('an outbox that another worker has only begun on MySQL is completed', async (context) => {
  const [pool, table] = [connect(context, 'mysql'), newTable()];
  await createOutbox(pool, { table });
  await administer('mysql', `delete from ${table}_versions where version > 0`);

  await createOutbox(pool, { table });

  assert.match(migrate('mysql', table), /is up to date/);
});

test('a deadlock on MySQL is retried, but not without end', async (context) => {
  const [pool, table] = [connect(context, 'mysql') as mysql.Pool, newTable()];
  const query = pool.query.bind(pool) as (...args: unknown[]) => Promise<unknown>;
  let deadlocks = 1000;
  context.mock.method(pool, 'query', (...args: unknown[]) =>
    JSON.stringify(args[0]).includes('insert ignore') && deadlocks-- > 0
      ? Promise.reject(Object.assign(new Error('Deadlock found'), { errno: 1213 }))
      : query(...args),
  );
  await assert.rejects(createOutbox(pool, { table }), /Deadlock found/);

  deadlocks = 2;
  await createOutbox(pool, { table });

  assert.match(migrate('mysql', table), /is up to date/);
});

test('a long name has the same wake-up channel as with outboxd migrate', async (context) => {
  const table = newTable().padEnd(60, 'x');
  const channel = /'outboxd:\w+'/.exec(migrate('postgres', table, '--print'))?.[0];

  await createOutbox(connect(context, 'postgres'), { table });

  assert.ok((await administer('postgres', CATALOG.postgres)).join().includes(`pg_notify(${channel}`));
});

test('the helpers work inside a transaction that rolls back', async (context) => {
  const client = new pg.Client();
  await client.connect();
  context.after(() => client.end());
  const table = newTable();

  await client.query('begin');
  await createOutbox(client, { table });
  const { id } = await publish(client, 'orders.created', 1, { table });

  assert.equal((await assertPublished(client, 'orders.created', { table })).id, id);
  await client.query('rollback');
  await assert.rejects(published(client, undefined, { table }), { code: '42P01' });
});

const shop = new BetterSqlite3(':memory:');
await createOutbox(shop);
shop.transaction(() =>
  publishMany(shop, [
    { topic: 'orders.created', payload: { order: 7n, items: [{ sku: 'a', count: 2 }], at: new Date(0) }, key: 'customer-9' },
    { topic: 'orders.created', payload: { order: 8n, items: [] }, headers: { tenant: 'a', trace: 'b' } },
    { topic: 'orders.paid', payload: null },
  ]),
)();

const MATCHES: [topic: string | undefined, expected: Expected, count: number][] = [
  [undefined, {}, 3],
  ['orders.created', {}, 2],
  ['orders', {}, 0],
  [undefined, { key: 'customer-9' }, 1],
  [undefined, { headers: new Map([['tenant', 'a']]) }, 1],
  [undefined, { headers: { tenant: 'b' } }, 0],
  [undefined, { payload: null }, 1],
  [undefined, { payload: {} }, 2],
  [undefined, { payload: { order: 7n, at: new Date(0) } }, 1],
  [undefined, { payload: { order: 7 } }, 0],
  [undefined, { payload: { items: [{ sku: 'a' }] } }, 1],
  [undefined, { payload: { items: [] } }, 1],
  [undefined, { payload: { items: {} } }, 0],
  [undefined, { payload: { absent: null } }, 0],
  [undefined, { payload: { order: /8/ }, encode: (value) => (value instanceof RegExp ? value.source : undefined) }, 1],
];

test('messages match by topic, key, headers and part of the payload', async () => {
  const counts = await Promise.all(MATCHES.map(async ([topic, expected]) => (await published(shop, topic, expected)).length));

  assert.deepEqual(
    counts,
    MATCHES.map(([, , count]) => count),
  );
});

test('an assertion needs the exact count, and its failure lists the outbox', async () => {
  assert.equal((await assertPublished(shop, 'orders.created', { count: 2 })).key, 'customer-9');
  await assert.rejects(assertPublished(shop, 'orders.created'), /expected 1 message with topic "orders.created", found 2;/);
  await assert.rejects(assertNotPublished(shop), /expected no messages, found 3;/);
  await assert.rejects(assertPublished(shop, 'orders.paid', { payload: { order: 7 } }), {
    name: 'AssertionError',
    message: [
      'expected 1 message with topic "orders.paid", payload {"order":7}, found 0; the outbox contains:',
      '  topic "orders.paid", payload null',
      '  topic "orders.created", key "customer-9", payload {"order":"7","items":[{"sku":"a","count":2}],"at":"1970-01-01T00:00:00.000Z"}',
      '  topic "orders.created", headers {"tenant":"a","trace":"b"}, payload {"order":"8","items":[]}',
    ].join('\n'),
  });
});

test('a mistake in the arguments fails, and does not pass an assertion', async () => {
  await assert.rejects(
    assertPublished(shop, 'orders.paid', { order: 7 } as never),
    /assertPublished has no option "order"; pass an/,
  );
  await assert.rejects(
    assertNotPublished(shop, 'orders.lost', 7 as never),
    /the options of assertNotPublished are of type number/,
  );
  await assert.rejects(assertNotPublished(shop, { topic: 'orders.paid' } as never), /the topic is of type Object; pass a string/);
  await assert.rejects(assertNotPublished(shop, undefined, { key: 9 as never }), /the key is of type number; pass a string/);
  await assert.rejects(
    assertPublished(shop, 'orders.lost', { count: 0 }),
    /count is 0; pass at least 1, or call assertNotPublished/,
  );
  await assert.rejects(createOutbox(shop, { table: 'billing.outbox' }), /SQLite has no schema "billing"/);
});

test('a missing table of a trigger is not taken for the outbox', async () => {
  const database = new BetterSqlite3(':memory:');
  await createOutbox(database);
  database.exec('create trigger audit after insert on outbox begin insert into outbox_audit values (1); end; begin');

  assert.throws(() => publish(database, 'orders.created', 1), { message: 'no such table: main.outbox_audit' });
});
