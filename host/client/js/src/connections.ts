/** The types of the objects that `publish` accepts. They are structural, so the package depends on no driver's types. */

/** A `Client` of pg, or one from a pool. */
export interface PgClient {
  query(config: { text: string; values: string[] }): PromiseLike<{ rows: unknown[] }>;
  getTransactionStatus(): string | null;
}

/** A `Connection` of mysql2/promise, or one from a pool. */
export interface Mysql2Connection {
  query(options: { sql: string; nestTables: false }, values: string[]): PromiseLike<[unknown, unknown]>;
  beginTransaction(): unknown;
  getConnection?: never;
}

/** A `Connection` of mysql2 with callbacks. */
export interface Mysql2CallbackConnection {
  promise(): Mysql2Connection;
}

/** The `tx` of Prisma's `$transaction(async (tx) => …)`. */
export interface PrismaTransaction {
  $queryRawUnsafe(query: string, ...values: string[]): PromiseLike<unknown>;
  $connect?: never;
}

/** The `tx` of Drizzle's `db.transaction(async (tx) => …)` on PostgreSQL, MySQL or MariaDB. */
export interface DrizzlePgTransaction {
  execute(query: never): PromiseLike<unknown>;
  rollback(): never;
}

/** The `tx` of Drizzle's `db.transaction((tx) => …)` on SQLite: `Rows` is a promise unless the driver is better-sqlite3. */
export interface DrizzleSqliteTransaction<Rows> {
  all(query: never): Rows;
  rollback(): never;
}

interface SqliteDatabase {
  prepare(sql: string): { all(...values: string[]): unknown[] };
}

/** A `Database` of better-sqlite3. */
export interface BetterSqlite3Database extends SqliteDatabase {
  readonly inTransaction: boolean;
}

/** A `DatabaseSync` of node:sqlite. */
export interface NodeSqliteDatabase extends SqliteDatabase {
  readonly isTransaction: boolean;
}

/** Connections on which `publish` is synchronous. */
export type SyncConnection = BetterSqlite3Database | NodeSqliteDatabase | DrizzleSqliteTransaction<unknown[]>;

/** Connections on which `publish` returns a promise. */
export type AsyncConnection =
  | PgClient
  | Mysql2Connection
  | Mysql2CallbackConnection
  | PrismaTransaction
  | DrizzlePgTransaction
  | DrizzleSqliteTransaction<PromiseLike<unknown[]>>;
