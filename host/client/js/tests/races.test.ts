/** A publish that shares its connection with other tasks, as in `Promise.all`. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import BetterSqlite3 from 'better-sqlite3';
import mysql from 'mysql2/promise';
import { fromQuery, Invalid, type NewMessage, publish, publishMany } from 'outboxd-client';
import { administer, deadlock, insertOrders, MYSQL_LOGIN, messagesOf, SQLITE_FILE } from './databases.js';
import { PrismaClient } from './generated/mysql/index.js';
import type { Transaction } from './stage.js';
import { DRIVERS, onEveryDriver, TESTED_DRIVERS } from './stages.js';

const FAILURE = new Error('another task fails');

const CALLS: Record<string, (topic: string) => NewMessage[]> = {
  'a message with a dedup key': (topic) => [{ topic, payload: 1, dedupKey: 'k' }],
  'messages in several inserts': (topic) => Array.from({ length: 1001 }, () => ({ topic, payload: 1 })),
};

for (const [name, messages] of Object.entries(CALLS)) {
  onEveryDriver(
    `a nested transaction that fails during the publish leaves nothing of ${name}`,
    async (stage, topic) => {
      await stage.transaction(async (outer) => {
        let publishing: Promise<unknown> | undefined;
        const nested = outer.transaction(async (tx) => {
          publishing = publishMany(tx.connection, messages(topic)).catch(() => {});
          throw FAILURE;
        });
        await assert.rejects(nested as Promise<unknown>, FAILURE);
        await publishing;
        await publish(outer.connection, topic, 2);
      });

      assert.deepEqual(await messagesOf(stage.database, topic), [2]);
    },
    ['concurrency', 'nesting', 'ordered_dispatch'],
  );
}

onEveryDriver(
  'concurrent publishes are written in the order of the calls',
  async (stage, topic) => {
    await stage.transaction(({ connection }) =>
      Promise.all([1, 2, 3, 4].map((n) => publish(connection, topic, n, { dedupKey: n % 2 ? String(n) : undefined }))),
    );

    const order = stage.database === 'sqlite' ? 'rowid' : 'seq';
    const payloads = await administer(stage.database, `select payload from outbox where topic = '${topic}' order by ${order}`);
    assert.deepEqual(payloads.map(Number), [1, 2, 3, 4]);
  },
  ['concurrency', 'ordered_dispatch'],
);

onEveryDriver(
  'publishes succeed between the statements of other tasks',
  async (stage, topic) => {
    await stage.transaction(async (tx) => {
      const task = async (n: number) => {
        for (let selects = 0; selects < n; selects++) await tx.sql('select 1');
        await publish(tx.connection, topic, n, { dedupKey: n % 2 ? String(n) : undefined });
        await tx.sql(insertOrders(topic, n));
      };
      await Promise.all([0, 1, 2, 3, 4, 5].map(task));
    });

    const orders = await administer(stage.database, `select n from conformance_orders where topic = '${topic}' order by n`);
    assert.deepEqual(orders, [0, 1, 2, 3, 4, 5]);
    assert.deepEqual(await messagesOf(stage.database, topic), orders);
  },
  ['concurrency'],
);

for (const [name, driver] of TESTED_DRIVERS.filter(([, each]) => each.database === 'mysql')) {
  test(`the failing statements of another task lose no message: ${name}`, async (context) => {
    const stage = await driver.open();
    context.after(() => stage.close());
    const topic = `failing.${randomUUID()}`;

    await stage.transaction(async (tx) => {
      const fail = async () => {
        for (let count = 0; count < 10; count++) await assert.rejects(async () => tx.sql(insertOrders(topic, 1, 1)));
      };
      await Promise.all([fail(), publish(tx.connection, topic, 1), publish(tx.connection, topic, 2, { dedupKey: 'k' })]);
    });

    assert.deepEqual(await messagesOf('mysql', topic), [1, 2]);
  });

  test(`a deadlock of another task leaves no message, whenever it comes: ${name}`, async (context) => {
    const stage = await driver.open();
    context.after(() => stage.close());
    for (let selects = 0; selects < 5; selects++) {
      const topic = `deadlock.${randomUUID()}`;

      const ended = stage.transaction(async (tx) => {
        await tx.sql(insertOrders(topic, 1));
        let publishing: Promise<unknown> | undefined;
        await deadlock(topic, async (sql) => {
          publishing = publish(tx.connection, topic, 1).catch(() => {});
          for (let count = 0; count < selects; count++) await tx.sql('select 1');
          await tx.sql(sql);
        });
        await publishing;
        throw FAILURE;
      });

      await assert.rejects(ended as Promise<unknown>, FAILURE);
      assert.deepEqual(await messagesOf('mysql', topic), []);
    }
  });
}

for (const name of ['pg, a client', 'mysql2, a connection of a pool']) {
  test(`a publish keeps its place between queued statements: ${name}`, async (context) => {
    const stage = await DRIVERS[name]?.open();
    assert.ok(stage);
    context.after(() => stage.close());

    await stage.transaction((tx) => Promise.all([publish(tx.connection, 'queued', 1), tx.sql('commit')]));
    const late = stage.transaction((tx) => Promise.all([tx.sql('rollback'), publish(tx.connection, 'queued', 2)]));

    await assert.rejects(
      late as Promise<unknown>,
      (error) => error instanceof Invalid && /^no transaction is open/.test(error.message),
    );
    assert.deepEqual(await messagesOf(stage.database, 'queued'), [1]);
  });
}

for (const [name, driver] of TESTED_DRIVERS.filter(([, each]) => each.database === 'postgres')) {
  test(`a publish that is not awaited commits with the statement after it: ${name}`, async (context) => {
    const stage = await driver.open();
    context.after(() => stage.close());
    const topic = `unawaited.${randomUUID()}`;
    let publishing: Promise<unknown> | undefined;

    await stage.transaction((tx) => {
      publishing = publish(tx.connection, topic, 1);
      return tx.sql(insertOrders(topic, 1));
    });

    await publishing;
    assert.deepEqual(await messagesOf('postgres', topic), [1]);
  });

  test(`an insert that fails behind its marker reports the error of the database: ${name}`, async (context) => {
    const stage = await driver.open();
    context.after(() => stage.close());

    const failed = stage.transaction((tx) => publish(tx.connection, 'lost', 1, { table: 'missing' }));

    await assert.rejects(failed as Promise<unknown>, (error) => /does not exist/.test(`${error} ${Object(error).cause}`));
  });
}

test('a nested transaction of Prisma is refused after its end', async (context) => {
  const stage = await DRIVERS['Prisma on PostgreSQL']?.open();
  assert.ok(stage);
  context.after(() => stage.close());

  await stage.transaction(async (outer) => {
    const ended = (await outer.transaction((tx) => tx)) as Transaction;

    assert.throws(() => publish(ended.connection, 'ended', 1), Invalid);
  });
});

test('an insert that Prisma sends after its rollback leaves no message on MySQL', async (context) => {
  const factory = new PrismaMariaDb({ ...MYSQL_LOGIN, connectionLimit: 1 });
  const adapter = await factory.connect();
  const transaction = await adapter.startTransaction();
  context.mock.method(factory, 'connect', async () => adapter);
  context.mock.method(adapter, 'startTransaction', async () => transaction);
  const prisma = new PrismaClient({ adapter: factory, transactionOptions: { maxWait: 60_000, timeout: 60_000 } });
  context.after(() => prisma.$disconnect());
  const send = transaction.queryRaw.bind(transaction);
  let publishing: Promise<unknown> = Promise.resolve();

  // The callback fails when the insert is about to be sent, and the insert waits for the rollback.
  const ended: Promise<unknown> = prisma.$transaction(
    (tx) =>
      new Promise((_, fail) => {
        context.mock.method(transaction, 'queryRaw', async (query: Parameters<typeof send>[0]) => {
          if (query.sql.startsWith('insert')) {
            fail(FAILURE);
            await Promise.allSettled([ended]);
          }
          return send(query);
        });
        publishing = publish(tx, 'overtaken', 1);
        publishing.catch(fail);
      }),
  );

  await assert.rejects(ended, FAILURE);
  await assert.rejects(publishing);
  assert.deepEqual(await messagesOf('mysql', 'overtaken'), []);
});

test('a query function that spreads its statements over a pool leaves no message on MySQL', async (context) => {
  const pool = [await mysql.createConnection(MYSQL_LOGIN), await mysql.createConnection(MYSQL_LOGIN)];
  context.after(() => Promise.all(pool.map((connection) => connection.end())));
  const topic = `pooled.${randomUUID()}`;

  // Each bit says which connection runs one of the six statements.
  for (let routes = 0; routes < 2 ** 6; routes++) {
    let count = 0;
    // MariaDB would stop the insert by itself, with the part of the guard that only it runs.
    const query = (sql: string, values: string[]) => pool[(routes >> count++) & 1]?.query(sql.replaceAll('/*M!', '/*'), values);
    for (const connection of pool) await connection.query('select 1 into @one_row');

    await assert.rejects(publish(fromQuery('mysql', query), topic, 1), /^Invalid: no transaction is open/);
  }

  assert.deepEqual(await messagesOf('mysql', topic), []);
});

test('a rollback just before the insert of a query function leaves no message on SQLite', async (context) => {
  const database = new BetterSqlite3(SQLITE_FILE);
  context.after(() => database.close());
  const topic = `overtaken.${randomUUID()}`;
  const query = async (sql: string, values: string[]) => {
    if (sql.startsWith('pragma foreign_keys =') && database.inTransaction) database.exec('rollback');
    const statement = database.prepare(sql);
    return statement.reader ? statement.all(values) : statement.run(values);
  };
  database.exec('begin');

  await assert.rejects(publish(fromQuery('sqlite', query), topic, 1), /^Invalid: no transaction is open/);

  assert.deepEqual(await messagesOf('sqlite', topic), []);
  assert.equal(database.pragma('foreign_keys', { simple: true }), 1);
});
