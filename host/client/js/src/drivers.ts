/**
 * A function for each driver: it makes sure that a transaction is open, and runs the statements on the caller's connection. The methods of
 * that connection tell the driver, so no driver is imported.
 */
import { Invalid } from './errors.js';
import type { Plan, Published } from './flow.js';
import { runOnMySql } from './mysql.js';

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

/** Connections that answer at once. */
export type SyncConnection = BetterSqlite3Database | NodeSqliteDatabase | DrizzleSqliteTransaction<unknown[]>;

/** Connections that answer with a promise. */
export type AsyncConnection =
  | PgClient
  | Mysql2Connection
  | Mysql2CallbackConnection
  | PrismaTransaction
  | DrizzlePgTransaction
  | DrizzleSqliteTransaction<PromiseLike<unknown[]>>;

/** Bits of the status that MySQL sends with each answer. */
const IN_TRANSACTION = 1;
const AUTOCOMMIT = 2;

type Answer = Published[] | Promise<Published[]>;

/** Runs the plan on a connection. Throws `Invalid` if no transaction is open there. */
export function run(connection: unknown, plan: Plan): Answer {
  const given = Object(connection);
  if ('$queryRawUnsafe' in given) return prisma(given, plan);
  const kinds = drizzleKinds(given);
  if (kinds.length > 0) return drizzle(given, kinds, plan);
  if ('inTransaction' in given || 'isTransaction' in given) return sqlite(given, plan);
  if ('getTransactionStatus' in given) return pg(given, plan);
  if ('beginTransaction' in given && 'unprepare' in given) return mysql2('promise' in given ? given.promise() : given, plan);
  throw new Invalid(refusal(connection));
}

function pg(client: PgClient, plan: Plan): Answer {
  if (client.getTransactionStatus() === 'I') {
    throw noTransaction(`after await client.query('begin')`);
  }
  return later(plan.run('postgresql', (text, values) => client.query({ text, values }).then((result) => result.rows)));
}

async function mysql2(connection: Mysql2Connection, plan: Plan): Promise<Published[]> {
  const query = async (sql: string, values: string[]) => (await connection.query({ sql, nestTables: false }, values))[0];
  const isCommitted = (result: unknown) => (Object(result).serverStatus & (IN_TRANSACTION | AUTOCOMMIT)) === AUTOCOMMIT;
  // mysql2 keeps no status, so an empty statement asks for it.
  if (isCommitted(await query('do 0', []))) throw noTransaction('after await connection.beginTransaction()');
  return runOnMySql(plan, async (sql, values) => {
    const result = await query(sql, values);
    if (isCommitted(result)) throw new Invalid('the message was written after its transaction had ended: await publish');
    return result;
  });
}

function sqlite(database: BetterSqlite3Database & NodeSqliteDatabase, plan: Plan): Answer {
  if (!(database.inTransaction ?? database.isTransaction)) {
    throw noTransaction(`after database.exec('begin immediate')`);
  }
  return plan.run('sqlite', (sql, values) => database.prepare(sql).all(...values));
}

function prisma(tx: PrismaTransaction & { _activeProvider?: string }, plan: Plan): Answer {
  if (typeof tx.$connect === 'function') {
    throw noTransaction('on the "tx" of prisma.$transaction(async (tx) => …)');
  }
  const provider = tx._activeProvider ?? 'postgresql';
  if (provider === 'mysql') return runOnMySql(plan, (sql, values) => tx.$queryRawUnsafe(sql, ...values));
  if (!['postgresql', 'postgres', 'sqlite'].includes(provider)) throw otherDatabase(provider);
  const database = provider === 'sqlite' ? 'sqlite' : 'postgresql';
  return later(plan.run(database, (sql, values) => tx.$queryRawUnsafe(sql, ...values) as PromiseLike<unknown[]>));
}

function drizzle(
  tx: DrizzlePgTransaction & DrizzleSqliteTransaction<unknown[]> & { resultKind?: string },
  kinds: string[],
  plan: Plan,
): Answer {
  if (kinds.includes('PgTransaction')) {
    // Some of its drivers answer with the rows, some with a result that has them.
    const rows = (result: unknown) => (Array.isArray(result) ? result : Object(result).rows);
    return later(plan.run('postgresql', (sql, values) => tx.execute(drizzleQuery(sql, values)).then(rows)));
  }
  if (kinds.includes('SQLiteTransaction')) {
    const answer = plan.run('sqlite', (sql, values) => tx.all(drizzleQuery(sql, values)));
    return tx.resultKind === 'async' ? later(answer) : answer;
  }
  if (kinds.includes('MySqlTransaction')) {
    const rows = (result: unknown) => (Array.isArray(result) ? result[0] : Object(result).rows);
    return runOnMySql(plan, (sql, values) => tx.execute(drizzleQuery(sql, values)).then(rows));
  }
  if (kinds.some((kind) => kind.startsWith('SingleStore'))) throw otherDatabase('SingleStore');
  throw noTransaction('on the "tx" of db.transaction(async (tx) => …)');
}

/** A promise even if there was nothing to publish. */
function later(answer: Answer): Promise<Published[]> {
  return Promise.resolve(answer);
}

/** The classes of an object of Drizzle, found as its own function `is` finds them. */
function drizzleKinds(given: object): string[] {
  const kinds: string[] = [];
  for (let type = given.constructor; typeof type === 'function'; type = Object.getPrototypeOf(type)) {
    const kind: unknown = Reflect.get(type, Symbol.for('drizzle:entityKind'));
    if (typeof kind === 'string') kinds.push(kind);
  }
  return kinds;
}

/** A statement with parameters. It answers the two questions that Drizzle asks its own `SQL`. */
function drizzleQuery(sql: string, params: string[]): never {
  const query = { getSQL: () => query, toQuery: () => ({ sql, params }) };
  return query as never;
}

function refusal(connection: unknown): string {
  const given = Object(connection);
  if ('totalCount' in given && 'connect' in given) {
    return 'a pool has many connections: take one by "await pool.connect()", write your rows on it and pass it';
  }
  if ('getConnection' in given) {
    return 'a pool has many connections: take one by "await pool.getConnection()", write your rows on it and pass it';
  }
  if ('beginTransaction' in given)
    return 'this driver of MySQL is not known: pass a connection of mysql2, or call outbox_publish';
  if ('query' in given && 'connect' in given) {
    return 'this version of pg does not tell whether a transaction is open: install pg 8.21 or newer';
  }
  if ('prepare' in given) {
    return 'this version of node:sqlite does not tell whether a transaction is open: use Node.js 22.16 or newer';
  }
  const kind = connection == null ? String(connection) : `of type ${given.constructor?.name ?? 'object'}`;
  return `the connection is ${kind}; pass a client of pg, a connection of mysql2, a database of better-sqlite3 or node:sqlite, or the "tx" of Prisma or Drizzle`;
}

function noTransaction(where: string): Invalid {
  return new Invalid(`no transaction is open: write your rows and publish ${where}`);
}

function otherDatabase(name: string): Invalid {
  return new Invalid(`this is a connection to ${name}; outboxd keeps its table in PostgreSQL, MySQL, MariaDB or SQLite`);
}
