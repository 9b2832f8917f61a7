/** The stages of all drivers, and tests that run on each. */
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { DatabaseSync } from 'node:sqlite';
import { test } from 'node:test';
import BetterSqlite3 from 'better-sqlite3';
import mysqlCallbacks from 'mysql2';
import mysql from 'mysql2/promise';
import pg from 'pg';
import { MYSQL_LOGIN, onBetterSqlite3, SQLITE_FILE, URLS } from './databases.js';
import { ORMS } from './orm-stages.js';
import { RECIPES } from './recipe-stages.js';
import type { Feature, OwnFeature } from './scenarios.js';
import {
  byStatements,
  type Connected,
  type Driver,
  driver,
  type InTransaction,
  type Stage,
  SYNCHRONOUS,
  type Transaction,
} from './stage.js';

export const DRIVERS: Record<string, Driver> = {
  'pg, a client': driver('postgres', async () => {
    const client = new pg.Client();
    await client.connect();
    return plain(client, onPg(client), () => client.end());
  }),

  'pg, a pipelined client of a pool': driver('postgres', async () => {
    const pool = new pg.Pool({ pipeline: true } as pg.PoolConfig);
    const client = await pool.connect();
    return plain(client, onPg(client), () => {
      client.release();
      return pool.end();
    });
  }),

  'mysql2, a connection of a pool': driver('mysql', async () => {
    const pool = mysql.createPool({ ...MYSQL_LOGIN, charset: 'latin1_swedish_ci', namedPlaceholders: true, nestTables: true });
    const connection = await pool.getConnection();
    await connection.query(`set sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI'`);
    return plain(connection, onMysql2(connection), () => pool.end());
  }),

  'mysql2, with callbacks': driver('mysql', async () => {
    const connection = mysqlCallbacks.createConnection(MYSQL_LOGIN);
    return plain(connection, onMysql2(connection.promise()), () => connection.promise().end());
  }),

  'better-sqlite3': driver(
    'sqlite',
    async () => {
      const database = new BetterSqlite3(SQLITE_FILE);
      const transaction: InTransaction = (body) =>
        database
          .transaction(body)
          .immediate({ connection: database as never, sql: (sql) => onBetterSqlite3(database, sql), transaction });
      return { transaction, outside: database, close: () => database.close() };
    },
    SYNCHRONOUS,
  ),

  ...ORMS,
  ...RECIPES,
};

async function openNodeSqlite() {
  const database = new DatabaseSync(SQLITE_FILE, { timeout: 60_000 });
  // `administer` uses another copy of SQLite, which can't see this one's locks. Closing its last connection would delete the WAL.
  const other = new BetterSqlite3(SQLITE_FILE);
  onBetterSqlite3(other, 'select count(*) from orders');
  return plain(
    database,
    (sql) => database.prepare(sql).all(),
    () => {
      database.close();
      other.close();
    },
  );
}
DRIVERS['node:sqlite'] = driver('sqlite', openNodeSqlite, SYNCHRONOUS);

/** Each library once, and each database several times. */
const SAMPLE = [
  'pg, a client',
  'postgres.js',
  'mysql2, a connection of a pool',
  'better-sqlite3',
  'node:sqlite',
  'Prisma on PostgreSQL',
  'Knex on mysql2',
  'Kysely on better-sqlite3',
  'Drizzle on pg',
  'TypeORM on mysql2',
  'Sequelize on pg',
];

/** The drivers on which a test is repeated, with their names. */
export const TESTED_DRIVERS = Object.entries(DRIVERS).filter(
  ([name]) => !process.env['OUTBOXD_TEST_SAMPLE_DRIVERS'] || SAMPLE.includes(name),
);

function onPg(client: pg.ClientBase): Transaction['sql'] {
  return (sql) => client.query(sql).then((result) => result.rows);
}

function onMysql2(connection: mysql.Connection): Transaction['sql'] {
  return (sql) => connection.query({ sql, nestTables: false }).then(([rows]) => rows);
}

function plain(connection: unknown, sql: Transaction['sql'], close: () => unknown): Connected {
  return { transaction: byStatements(connection, sql), outside: connection, close };
}

/** Defines a test for each driver that has the features in `needs`. Each gets a topic of its own. */
export function onEveryDriver(
  name: string,
  run: (stage: Stage, topic: string) => Promise<void>,
  needs: (Feature | OwnFeature)[] = [],
): void {
  for (const [driverName, driver] of TESTED_DRIVERS) {
    if (needs.some((feature) => driver.lacks[feature])) continue;
    test(`${name}: ${driverName}`, async (context) => {
      const stage = await driver.open();
      context.after(() => stage.close());
      await run(stage, `orders.${randomUUID()}`);
    });
  }
}

/** Runs a command of outboxd, and returns its JSON output. */
export function outboxd(stage: Pick<Stage, 'database'>, args: string[], table = 'outbox') {
  const command = [...args, '--json', '--database', URLS[stage.database], '--table', table];
  return JSON.parse(execFileSync(String(process.env['OUTBOXD']), command, { env: {}, timeout: 60_000, encoding: 'utf8' }));
}
