/**
 * A MySQL session for drivers that send statements in the order of the calls, such as mysql2.
 *
 * MySQL has no expression that shows an open transaction to an unprivileged user. But a savepoint can be released only inside one, and
 * `row_count()` passes that result from statement to statement. All statements of an insert are queued in one tick, so none of the caller's
 * can come between them, and the message takes the same place in the connection's queue as a handwritten INSERT.
 */
import { hasCode, noTransaction, rolledBack } from './errors.js';
import {
  ER_SAVEPOINT_DOES_NOT_EXIST,
  guardedInsert,
  isStoppedByGuard,
  type MySqlSession,
  type Query,
  SHARE_LOCK,
  type Sql,
  type Values,
} from './mysql-session.js';

/** Succeeds only inside a transaction. */
const PROBE: Sql[] = [
  ['savepoint outboxd_publish', []],
  ['release savepoint outboxd_publish', []],
];

/** Undoes the insert's change of `LAST_INSERT_ID()`. If the insert failed, the saved value may be an older one. */
const RESTORE: Sql = ['do last_insert_id(if(row_count() > 0, @outboxd_last_insert_id, last_insert_id()))', []];

const TRUE: Sql = ['true', []];

export class QueuedSession implements MySqlSession {
  readonly query: Query;
  readonly #where: string;
  /** A message that this call has inserted. If it is gone, a rollback came between two inserts, and the rest must not be written. */
  #earlierId: string | undefined;

  /** `where` is the advice if no transaction is open. */
  constructor(where: string, query: Query) {
    this.query = query;
    this.#where = where;
  }

  async select(select: Sql): Promise<unknown> {
    return (await this.#together([...PROBE, select])).at(-1);
  }

  async insert(table: string, messages: Values[]): Promise<void> {
    if (!(await this.insertIf(table, messages, TRUE))) throw this.#earlierId ? rolledBack() : noTransaction(this.#where);
  }

  /** The condition has its own statement. In `insert … select` it would take gap locks, and MariaDB would lock the auto-increment counter. */
  async insertIf(table: string, messages: Values[], condition: Sql): Promise<boolean> {
    const isIntact: Sql = this.#earlierId
      ? [`(select count(*) from ${table} force index (primary) where id = unhex(?) ${SHARE_LOCK})`, [this.#earlierId]]
      : TRUE;
    const check: Sql = [
      `select last_insert_id() into @outboxd_last_insert_id from dual where row_count() = 0 and ${isIntact[0]} and ${condition[0]}`,
      [...isIntact[1], ...condition[1]],
    ];
    try {
      await this.#together([...PROBE, check, guardedInsert(table, messages, 'row_count() <> 1'), RESTORE]);
    } catch (error) {
      if (isStoppedByGuard(error)) return false;
      throw error;
    }
    this.#earlierId ??= messages[0]?.parameters[0];
    return true;
  }

  /** Waits for all statements even if one fails, so that none is still running when the caller continues. */
  async #together(statements: Sql[]): Promise<unknown[]> {
    const results = await Promise.allSettled(statements.map((statement) => this.query(...statement)));
    return results.map((result) => {
      if (result.status === 'fulfilled') return result.value;
      throw hasCode(result.reason, ER_SAVEPOINT_DOES_NOT_EXIST) ? noTransaction(this.#where) : result.reason;
    });
  }
}
