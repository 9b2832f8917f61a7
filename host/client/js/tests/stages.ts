/** One stage a driver: a database, and how its users write an order and a message in one transaction. */
import { execFileSync } from 'node:child_process';
import { PrismaBetterSqlite3 } from '@prisma/adapter-better-sqlite3';
import { PrismaMariaDb } from '@prisma/adapter-mariadb';
import { PrismaPg } from '@prisma/adapter-pg';
import BetterSqlite3 from 'better-sqlite3';
import * as drizzleSqlite from 'drizzle-orm/better-sqlite3';
import { bigint as mysqlBigint, mysqlTable } from 'drizzle-orm/mysql-core';
import * as drizzleMysql from 'drizzle-orm/mysql2';
import * as drizzlePg from 'drizzle-orm/node-postgres';
import { bigint, pgTable } from 'drizzle-orm/pg-core';
import { integer, sqliteTable } from 'drizzle-orm/sqlite-core';
import mysqlCallbacks from 'mysql2';
import mysql from 'mysql2/promise';
import type { PgClient } from 'outboxd-client';
import pg from 'pg';
import { PrismaClient as PrismaMysqlClient } from './generated/mysql/index.js';
import { PrismaClient } from './generated/postgresql/index.js';
import { PrismaClient as PrismaSqliteClient } from './generated/sqlite/index.js';

export const SQLITE_FILE = String(process.env['SQLITE_FILE']);
const POSTGRES_URL = String(process.env['POSTGRES_URL']);
const SQLITE_URL = `sqlite:${SQLITE_FILE}`;
export const MYSQL_URL = String(process.env['MYSQL_URL']);
export const MYSQL_LOGIN = { socketPath: String(process.env['MYSQL_SOCKET']), user: 'shop', database: 'shop' };
const mysqlOrders = mysqlTable('orders', { id: mysqlBigint({ mode: 'number' }).primaryKey() });
const pgOrders = pgTable('orders', { id: bigint({ mode: 'number' }).primaryKey() });
const sqliteOrders = sqliteTable('orders', { id: integer().primaryKey() });

// The application's own table.
const sqliteFile = new BetterSqlite3(SQLITE_FILE);
sqliteFile.exec('create table if not exists orders (id integer primary key)');
sqliteFile.close();
const postgres = new pg.Client();
await postgres.connect();
await postgres.query('create table if not exists orders (id bigint primary key)');
await postgres.end();

/**
 * Publishes on what it is given, and answers what that answered. Typed as one of the drivers: each stage's own type is checked by
 * `types.ts`.
 */
export type Publishes = (connection: PgClient) => unknown;

export interface Stage {
  /** As outboxd names it. */
  database: string;
  /** Writes an order and publishes in one transaction. */
  placeOrder(order: number, publishes: Publishes): unknown;
  /** What has no transaction open. */
  outside: unknown;
  close(): unknown;
}

export const DRIVERS: Record<string, () => Promise<Stage>> = {
  async 'pg, a client'() {
    const client = new pg.Client();
    await client.connect();
    return { ...byStatements(POSTGRES_URL, client), close: () => client.end() };
  },

  async 'pg, a client of a pool'() {
    const pool = new pg.Pool();
    const client = await pool.connect();
    const close = () => {
      client.release();
      return pool.end();
    };
    return { ...byStatements(POSTGRES_URL, client), close };
  },

  async 'mysql2, a connection of a pool'() {
    const pool = mysql.createPool({ ...MYSQL_LOGIN, charset: 'latin1_swedish_ci', namedPlaceholders: true, nestTables: true });
    const connection = await pool.getConnection();
    await connection.query(`set sql_mode = 'NO_BACKSLASH_ESCAPES,ANSI'`);
    return { ...byStatements(MYSQL_URL, connection), close: () => pool.end() };
  },

  async 'mysql2, with callbacks'() {
    const connection = mysqlCallbacks.createConnection(MYSQL_LOGIN);
    return { ...byStatements(MYSQL_URL, connection.promise(), connection), close: () => connection.promise().end() };
  },

  async 'Prisma on MySQL'() {
    const transactionOptions = { maxWait: 60_000, timeout: 60_000 };
    const prisma = new PrismaMysqlClient({
      adapter: new PrismaMariaDb({ ...MYSQL_LOGIN, connectionLimit: 1 }),
      transactionOptions,
    });
    const placeOrder = (order: number, publishes: Publishes) =>
      prisma.$transaction((tx) => tx.order.create({ data: { id: order } }).then(() => publishes(tx as never)));
    return { database: MYSQL_URL, placeOrder, outside: prisma, close: () => prisma.$disconnect() };
  },

  async 'Drizzle on mysql2'() {
    const pool = mysql.createPool(MYSQL_LOGIN);
    const db = drizzleMysql.drizzle(pool);
    const placeOrder = (order: number, publishes: Publishes) =>
      db.transaction(async (tx) => {
        await tx.insert(mysqlOrders).values({ id: order });
        return await publishes(tx as never);
      });
    return { database: MYSQL_URL, placeOrder, outside: db, close: () => pool.end() };
  },

  async 'better-sqlite3'() {
    const database = new BetterSqlite3(SQLITE_FILE);
    const placeOrder = database.transaction((order: number, publishes: Publishes) => {
      database.prepare('insert into orders values (?)').run(order);
      return publishes(database as never);
    });
    return { database: SQLITE_URL, placeOrder, outside: database, close: () => database.close() };
  },

  async 'Prisma on PostgreSQL'() {
    const prisma = new PrismaClient({ adapter: new PrismaPg({ host: process.env['PGHOST'], user: 'postgres' }) });
    const placeOrder = (order: number, publishes: Publishes) =>
      prisma.$transaction(async (tx) => {
        await tx.order.create({ data: { id: order } });
        return await publishes(tx as never);
      });
    return { database: POSTGRES_URL, placeOrder, outside: prisma, close: () => prisma.$disconnect() };
  },

  async 'Prisma on SQLite'() {
    const prisma = new PrismaSqliteClient({ adapter: new PrismaBetterSqlite3({ url: `file:${SQLITE_FILE}` }) });
    const placeOrder = (order: number, publishes: Publishes) =>
      prisma.$transaction(async (tx) => {
        await tx.order.create({ data: { id: order } });
        return await publishes(tx as never);
      });
    return { database: SQLITE_URL, placeOrder, outside: prisma, close: () => prisma.$disconnect() };
  },

  async 'Drizzle on pg'() {
    const pool = new pg.Pool();
    const db = drizzlePg.drizzle(pool);
    const placeOrder = (order: number, publishes: Publishes) =>
      db.transaction(async (tx) => {
        await tx.insert(pgOrders).values({ id: order });
        return await publishes(tx as never);
      });
    return { database: POSTGRES_URL, placeOrder, outside: db, close: () => pool.end() };
  },

  async 'Drizzle on better-sqlite3'() {
    const database = new BetterSqlite3(SQLITE_FILE);
    const db = drizzleSqlite.drizzle(database);
    const placeOrder = (order: number, publishes: Publishes) =>
      db.transaction((tx) => {
        tx.insert(sqliteOrders).values({ id: order }).run();
        return publishes(tx as never);
      });
    return { database: SQLITE_URL, placeOrder, outside: db, close: () => database.close() };
  },
};

// Since Node.js 22.16 it tells whether a transaction is open.
const sqlite = await import('node:sqlite').catch(() => undefined);
if (sqlite && 'isTransaction' in sqlite.DatabaseSync.prototype) {
  DRIVERS['node:sqlite'] = async () => {
    const database = new sqlite.DatabaseSync(SQLITE_FILE);
    const placeOrder = (order: number, publishes: Publishes) => {
      database.exec('begin immediate');
      try {
        database.prepare('insert into orders values (?)').run(order);
        const answer = publishes(database as never);
        database.exec('commit');
        return answer;
      } catch (error) {
        database.exec('rollback');
        throw error;
      }
    };
    return { database: SQLITE_URL, placeOrder, outside: database, close: () => database.close() };
  };
}

/** A stage whose transactions are statements of `client`. `publish` gets `passed`. */
function byStatements(
  database: string,
  client: { query(sql: string): Promise<unknown> },
  passed: unknown = client,
): Omit<Stage, 'close'> {
  const placeOrder = async (order: number, publishes: Publishes) => {
    await client.query('begin');
    try {
      await client.query(`insert into orders values (${order})`);
      const answer = await publishes(passed as never);
      await client.query('commit');
      return answer;
    } catch (error) {
      await client.query('rollback');
      throw error;
    }
  };
  return { database, placeOrder, outside: passed };
}

/** What the program answers. */
export function outboxd(stage: Stage, args: string[], table = 'outbox') {
  const command = [...args, '--json', '--database', stage.database, '--table', table];
  return JSON.parse(execFileSync(String(process.env['OUTBOXD']), command, { env: {}, timeout: 60_000, encoding: 'utf8' }));
}

/** Continues with an answer at once, or when it is there: a transaction of better-sqlite3 cannot wait. */
export function andThen<Answer>(answer: Answer | Promise<Answer>, next: (published: Answer) => unknown): unknown {
  return answer instanceof Promise ? answer.then(next) : next(answer);
}
