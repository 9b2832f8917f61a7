/** What the compiler takes and refuses. It is never run. */
import type BetterSqlite3 from 'better-sqlite3';
import type { drizzle as drizzleSqlite } from 'drizzle-orm/better-sqlite3';
import type { drizzle as drizzleMysql } from 'drizzle-orm/mysql2';
import type { drizzle as drizzlePg } from 'drizzle-orm/node-postgres';
import type mysqlCallbacks from 'mysql2';
import type mysql from 'mysql2/promise';
import { type Published, publish } from 'outboxd-client';
import type pg from 'pg';
import type { Prisma, PrismaClient } from './generated/postgresql/index.js';
import type { Prisma as PrismaSqlite } from './generated/sqlite/index.js';

type PgTransaction = Parameters<Parameters<ReturnType<typeof drizzlePg>['transaction']>[0]>[0];
type MysqlTransaction = Parameters<Parameters<ReturnType<typeof drizzleMysql>['transaction']>[0]>[0];
type SqliteTransaction = Parameters<Parameters<ReturnType<typeof drizzleSqlite>['transaction']>[0]>[0];

export function taken(
  client: pg.Client,
  pooled: pg.PoolClient,
  prisma: Prisma.TransactionClient,
  prismaSqlite: PrismaSqlite.TransactionClient,
  drizzle: PgTransaction,
): Promise<Published>[] {
  return [client, pooled, prisma, prismaSqlite, drizzle].map((each) => publish(each, 'orders.created', 1));
}

export function onMySql(
  connections: (mysql.Connection | mysql.PoolConnection | mysqlCallbacks.Connection | MysqlTransaction)[],
  pool: mysql.Pool,
): Promise<Published>[] {
  // @ts-expect-error A pool runs each query on another connection.
  publish(pool, 'orders.created', 1);
  return connections.map((each) => publish(each, 'orders.created', 1));
}

export function takenAtOnce(
  database: BetterSqlite3.Database,
  node: import('node:sqlite').DatabaseSync,
  drizzle: SqliteTransaction,
) {
  return [database, node, drizzle].map((each): Published => publish(each, 'orders.created', 1));
}

export function refused(pool: pg.Pool, prisma: PrismaClient, db: ReturnType<typeof drizzlePg>) {
  // @ts-expect-error A pool runs each query on another connection.
  publish(pool, 'orders.created', 1);
  // @ts-expect-error It is outside a transaction.
  publish(prisma, 'orders.created', 1);
  // @ts-expect-error It is outside a transaction.
  publish(db, 'orders.created', 1);
  // @ts-expect-error There is no such option.
  publish(prisma, 'orders.created', 1, { delay: 5 });
}
