/** The adapter for Prisma. */
import type { PrismaTransaction } from '../connections.js';
import { hasCode, noTransaction, otherDatabase } from '../errors.js';
import type { Execute, Operation } from '../flow.js';
import { runOnMySql } from '../mysql.js';
import {
  ER_SAVEPOINT_DOES_NOT_EXIST,
  guardedInsert,
  isStoppedByGuard,
  type MySqlSession,
  type Query,
  type Sql,
  type Values,
} from '../mysql-session.js';
import { runOnPostgres } from '../postgres.js';
import { runOnAsyncSqlite } from '../sqlite.js';
import type { Database } from '../table.js';
import type { Adapter } from './adapter.js';

const WHERE = 'on the "tx" of prisma.$transaction(async (tx) => …), before the transaction ends';

/** `rand()` keeps MySQL from evaluating it when the statement is prepared. Another statement may run between that and its execution. */
const ROW_COUNT = 'row_count() + floor(rand())';

interface Transaction extends PrismaTransaction {
  _activeProvider?: string;
  $transaction?(body: () => Promise<void>): Promise<void>;
}

/** The last publish of each transaction on MySQL. They take turns, because Prisma rejects concurrent nested transactions. */
const lastPublish = new WeakMap<object, Promise<unknown>>();

/**
 * Prisma batches the statements of one tick. If one fails, it skips the rest and reports them as successful, which would lose the caller's
 * write or the message. A statement that starts in a task of its own is never batched. This is read once, before a test can fake timers.
 */
const inNextTask: (callback: (value?: unknown) => void) => unknown = Reflect.get(globalThis, 'setImmediate') ?? setTimeout;

const PROVIDERS: Record<string, Database> = { postgresql: 'postgres', postgres: 'postgres', mysql: 'mysql', sqlite: 'sqlite' };

export function prismaAdapter(tx: Transaction): Adapter {
  const provider = tx._activeProvider ?? 'postgresql';
  const database = PROVIDERS[provider];
  if (!database) throw otherDatabase(provider);
  const query = (sql: string, values: string[]) => tx.$queryRawUnsafe(sql, ...values) as PromiseLike<unknown[]>;
  return { database, query, publish: (plan) => publish(tx, database, query, plan) };
}

function publish<Result>(tx: Transaction, database: Database, query: Execute, plan: Operation<Result>): Promise<Result> {
  if (typeof tx.$connect === 'function' || hasEnded(tx)) throw noTransaction(WHERE);
  if (database === 'postgres') return runOnPostgres(plan, WHERE, query);
  if (database === 'sqlite') return runOnAsyncSqlite(plan, WHERE, query);

  const key = scopes(tx)?.open ?? tx;
  const publishing = Promise.allSettled([lastPublish.get(key)]).then(() => runOnMySql(plan, new PrismaSession(tx, query)));
  lastPublish.set(key, publishing);
  return publishing;
}

/** The id of this `tx`, and the ids of the open transactions, outermost first. Only versions with nested transactions have them. */
function scopes(tx: Transaction): { own: string; open: string[] } | undefined {
  const scope = Reflect.get(tx, Symbol.for('prisma.client.transaction.scope_context'));
  return Array.isArray(scope?.scopeState?.stack) ? { own: scope.scopeId, open: scope.scopeState.stack } : undefined;
}

/** Prisma itself would run the statements of a nested transaction that has ended in the outer one. */
function hasEnded(tx: Transaction): boolean {
  const ids = scopes(tx);
  return ids !== undefined && !ids.open.includes(ids.own);
}

/**
 * Prisma prepares every statement, which MySQL cannot do for `savepoint`, and lets those of other tasks come in between. An empty nested
 * transaction therefore serves as the probe, and the insert fails if the statement before it may have ended the transaction.
 */
class PrismaSession implements MySqlSession {
  readonly query: Query;
  readonly #tx: Transaction;

  constructor(tx: Transaction, query: Query) {
    this.query = (sql, parameters) => new Promise((resolve) => inNextTask(resolve)).then(() => query(sql, parameters));
    this.#tx = tx;
  }

  async select(select: Sql): Promise<unknown> {
    await this.#probe();
    return this.query(...select);
  }

  async insert(table: string, messages: Values[]): Promise<void> {
    for (let isInserted = false; !isInserted;) isInserted = await this.#tryInsert(table, messages);
    await this.query('do last_insert_id(@outboxd_last_insert_id)', []);
  }

  /**
   * `row_count()` is negative after an error and 0 after a rollback, such as that of Prisma's timeout. Another task's harmless statement
   * can cause the same, so only the next probe can tell which it was.
   */
  async #tryInsert(table: string, messages: Values[]): Promise<boolean> {
    const isProbed = await this.#probe();
    const ifOnMySql = (condition: string) => (isProbed ? `(${condition} /*M! and false */)` : 'false');
    await this.query(
      `select last_insert_id() into @outboxd_last_insert_id from dual where not ${ifOnMySql(`${ROW_COUNT} < 0`)}`,
      [],
    );
    try {
      await this.query(...guardedInsert(table, messages, ifOnMySql(`${ROW_COUNT} < 1`)));
      return true;
    } catch (error) {
      if (!isStoppedByGuard(error)) throw error;
      if (isProbed) return false;
      throw noTransaction(WHERE);
    }
  }

  /** Throws outside a transaction. Returns false if no transaction can be nested here. */
  async #probe(): Promise<boolean> {
    if (hasEnded(this.#tx)) throw noTransaction(WHERE);
    const ids = scopes(this.#tx);
    if (!this.#tx.$transaction || !ids || ids.open.at(-1) !== ids.own) return false;
    try {
      await this.#tx.$transaction(async () => {});
      return true;
    } catch (error) {
      throw hasCode(error, ER_SAVEPOINT_DOES_NOT_EXIST) ? noTransaction(WHERE) : error;
    }
  }
}
