/** One stage per driver and database: how its users run statements and transactions. */
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { test } from 'node:test';
import { PrismaBetterSqlite3 } from '@prisma/adapter-better-sqlite3';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import BetterSqlite3 from 'better-sqlite3';
import * as drizzleSqlite from 'drizzle-orm/better-sqlite3';
import * as drizzleMysql from 'drizzle-orm/mysql2';
import * as drizzlePg from 'drizzle-orm/node-postgres';
import mysqlCallbacks from 'mysql2';
import mysql from 'mysql2/promise';
import type { PgClient } from 'outboxd-client';
import pg from 'pg';
import { type Database, MYSQL_LOGIN, onBetterSqlite3, SQLITE_FILE, URLS } from './databases.js';
import { PrismaClient as PrismaMysqlClient } from './generated/mysql/index.js';
import { PrismaClient } from './generated/postgresql/index.js';
import { PrismaClient as PrismaSqliteClient } from './generated/sqlite/index.js';
import type { Feature, OwnFeature } from './scenarios.js';

/** Runs `body` in a transaction, which commits if it returns and rolls back if it throws. It is synchronous if the driver is. */
type InTransaction = (body: (tx: Transaction) => unknown) => unknown;

export interface Transaction {
  /** What `publish` takes. Typed as one of the drivers: `types.ts` checks the type of each. */
  connection: PgClient;
  /** Runs a statement, and returns the rows of a select. */
  sql(text: string): unknown;
  /** Runs a nested transaction. */
  transaction: InTransaction;
}

interface Connected {
  transaction: InTransaction;
  /** The driver's object outside a transaction. */
  outside: unknown;
  close(): unknown;
}

export interface Stage extends Connected {
  database: Database;
}

export interface Driver {
  database: Database;
  /** The features of the conformance suite that it lacks, each with the reason. */
  lacks: Partial<Record<Feature | OwnFeature, string>>;
  open(): Promise<Stage>;
}

const SYNCHRONOUS = { concurrency: 'The driver is synchronous.' };

/** Prisma's defaults of a few seconds would expire on a loaded machine. */
const transactionOptions = { maxWait: 60_000, timeout: 60_000 };

// Each pool has one connection, so that the next transaction meets whatever the last one left on it.
export const DRIVERS: Record<string, Driver> = {
  'pg, a client': driver('postgres', async () => {
    const client = new pg.Client();
    await client.connect();
    return byStatements(client, onPg(client), () => client.end());
  }),

  'pg, a pipelined client of a pool': driver('postgres', async () => {
    const pool = new pg.Pool({ pipeline: true } as pg.PoolConfig);
    const client = await pool.connect();
    return byStatements(client, onPg(client), () => {
      client.release();
      return pool.end();
    });
  }),

  'mysql2, a connection of a pool': driver('mysql', async () => {
    const pool = mysql.createPool({ ...MYSQL_LOGIN, charset: 'latin1_swedish_ci', namedPlaceholders: true, nestTables: true });
    const connection = await pool.getConnection();
    await connection.query(`set sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI'`);
    return byStatements(connection, onMysql2(connection), () => pool.end());
  }),

  'mysql2, with callbacks': driver('mysql', async () => {
    const connection = mysqlCallbacks.createConnection(MYSQL_LOGIN);
    return byStatements(connection, onMysql2(connection.promise()), () => connection.promise().end());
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

  'Prisma on PostgreSQL': prismaDriver('postgres', () => {
    const adapter = new PrismaPg({ host: process.env['PGHOST'], user: 'postgres', max: 1 });
    return new PrismaClient({ adapter, transactionOptions });
  }),

  'Prisma on MySQL': prismaDriver('mysql', () => {
    const adapter = new PrismaMariaDb({ ...MYSQL_LOGIN, connectionLimit: 1 });
    return new PrismaMysqlClient({ adapter, transactionOptions });
  }),

  'Prisma on SQLite': prismaDriver('sqlite', () => {
    const adapter = new PrismaBetterSqlite3({ url: `file:${SQLITE_FILE}` });
    return new PrismaSqliteClient({ adapter, transactionOptions });
  }),

  'Drizzle on pg': driver('postgres', async () => {
    const pool = new pg.Pool({ max: 1 });
    const db = drizzlePg.drizzle(pool);
    const transaction = byCallbacks(db, (tx, sql) => tx.execute(sql).then((result) => result.rows));
    return { transaction, outside: db, close: () => pool.end() };
  }),

  'Drizzle on mysql2': driver('mysql', async () => {
    const pool = mysql.createPool({ ...MYSQL_LOGIN, connectionLimit: 1 });
    const db = drizzleMysql.drizzle(pool);
    const transaction = byCallbacks(db, (tx, sql) => tx.execute(sql).then(([rows]) => rows));
    return { transaction, outside: db, close: () => pool.end() };
  }),

  'Drizzle on better-sqlite3': driver(
    'sqlite',
    async () => {
      const database = new BetterSqlite3(SQLITE_FILE);
      const db = drizzleSqlite.drizzle(database);
      const transaction = byCallbacks(db, (tx, sql) => (sql.startsWith('select') ? tx.all(sql) : tx.run(sql)));
      return { transaction, outside: db, close: () => database.close() };
    },
    SYNCHRONOUS,
  ),
};

// Since Node.js 22.16 it tells whether a transaction is open.
const sqlite = await import('node:sqlite').catch(() => undefined);
if (sqlite && 'isTransaction' in sqlite.DatabaseSync.prototype) {
  const open = async () => {
    const database = new sqlite.DatabaseSync(SQLITE_FILE, { timeout: 60_000 });
    return byStatements(
      database,
      (sql) => database.prepare(sql).all(),
      () => database.close(),
    );
  };
  DRIVERS['node:sqlite'] = driver('sqlite', open, SYNCHRONOUS);
}

function driver(database: Database, connect: () => Promise<Connected>, lacks: Driver['lacks'] = {}): Driver {
  return {
    database,
    lacks: { pending_writes: 'It sends each write at once.', ...lacks },
    open: async () => ({ database, ...(await connect()) }),
  };
}

function onPg(client: pg.ClientBase): Transaction['sql'] {
  return (sql) => client.query(sql).then((result) => result.rows);
}

function onMysql2(connection: mysql.Connection): Transaction['sql'] {
  return (sql) => connection.query({ sql, nestTables: false }).then(([rows]) => rows);
}

/** For a driver whose users send `begin` and `savepoint` themselves. */
function byStatements(connection: unknown, sql: Transaction['sql'], close: () => unknown): Connected {
  function* run(body: (tx: Transaction) => unknown, depth: number): Steps<unknown> {
    yield sql(depth === 0 ? 'begin' : `savepoint level_${depth}`);
    try {
      const result = yield body({ connection: connection as never, sql, transaction: (inner) => drive(run(inner, depth + 1)) });
      yield sql(depth === 0 ? 'commit' : `release savepoint level_${depth}`);
      return result;
    } catch (error) {
      yield sql(depth === 0 ? 'rollback' : `rollback to savepoint level_${depth}`);
      throw error;
    }
  }
  return { transaction: (body) => drive(run(body, 0)), outside: connection, close };
}

/** For an ORM whose client and transactions have a method that takes a callback. */
function byCallbacks<Client>(client: Client, sql: (tx: Client, text: string) => unknown, method = 'transaction'): InTransaction {
  return (body) =>
    Object(client)[method]((tx: Client) =>
      body({ connection: tx as never, sql: (text) => sql(tx, text), transaction: byCallbacks(tx, sql, method) }),
    );
}

function prismaDriver(database: Database, create: () => Pick<PrismaClient, '$queryRawUnsafe' | '$disconnect'>): Driver {
  const connect = async () => {
    const prisma = create();
    const transaction = byCallbacks(prisma, async (tx, sql) => tx.$queryRawUnsafe(sql), '$transaction');
    return { transaction, outside: prisma, close: () => prisma.$disconnect() };
  };
  return driver(database, connect, {
    ordered_dispatch: 'A nested rollback overtakes every statement that is not awaited.',
    ...(database === 'mysql' && { savepoint_statements: 'It prepares every statement, which MySQL cannot do for these.' }),
  });
}

/** Like an async function with `yield` for `await`. It stays synchronous until it meets a promise, as better-sqlite3 requires. */
export type Steps<Result = void> = Generator<unknown, Result, unknown>;

export function drive(steps: Steps<unknown>, step = steps.next()): unknown {
  if (step.done) return step.value;
  if (!(step.value instanceof Promise)) return drive(steps, steps.next(step.value));
  return step.value.then(
    (value) => drive(steps, steps.next(value)),
    (error) => drive(steps, steps.throw(error)),
  );
}

/** Continues with a result at once, or when its promise resolves. */
export function andThen<Result>(result: Result | Promise<Result>, next: (result: Result) => unknown): unknown {
  return result instanceof Promise ? result.then(next) : next(result);
}

/** Defines a test for each driver that has the features in `needs`. Each gets a topic of its own. */
export function onEveryDriver(
  name: string,
  run: (stage: Stage, topic: string) => Promise<void>,
  needs: (Feature | OwnFeature)[] = [],
): void {
  for (const [driverName, driver] of Object.entries(DRIVERS)) {
    if (needs.some((feature) => driver.lacks[feature])) continue;
    test(`${name}: ${driverName}`, async (context) => {
      const stage = await driver.open();
      context.after(() => stage.close());
      await run(stage, `orders.${randomUUID()}`);
    });
  }
}

/** Runs a command of outboxd, and returns its JSON output. */
export function outboxd(stage: Stage, args: string[], table = 'outbox') {
  const command = [...args, '--json', '--database', URLS[stage.database], '--table', table];
  return JSON.parse(execFileSync(String(process.env['OUTBOXD']), command, { env: {}, timeout: 60_000, encoding: 'utf8' }));
}
