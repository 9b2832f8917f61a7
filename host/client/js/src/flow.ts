import { DedupKeyUnsettled, idTaken, rolledBack } from './errors.js';
import { newId } from './ids.js';
import { checked, type NewMessage, type Row, tenantNeedsCitus } from './message.js';
import type { MySqlSession } from './mysql-session.js';
import type { Encode } from './payload.js';
import { firstColumn } from './rows.js';
import type { Statements } from './statements.js';

/** One INSERT takes 1000 messages, or fewer when their payloads reach 8 Mi characters. */
export const BATCH_MAX = 1000;
const BATCH_CHARACTERS = 8 * 1024 * 1024;

/** The row that holds a dedup key may be deleted between insert and look-up. Both are then tried again, up to 10 times. */
const TRIES_MAX = 10;

/** A message that is in the outbox once the transaction has committed. */
export interface Published {
  /** The message's id; of a duplicate, the id of the message that was there first. */
  id: string;
  /** `duplicate`: a message with the same topic and dedup key was there, and nothing was written. */
  insertion: 'inserted' | 'duplicate';
}

/** Yields a statement and its parameters, is given the ids that it returned, and returns its result. */
type Flow<Result> = Generator<[sql: string, parameters: string[]], Result, string[]>;

/** Runs a statement and returns its rows, each an object or an array of columns. */
export type Execute = (sql: string, parameters: string[]) => unknown[] | PromiseLike<unknown[]>;

/** What an adapter runs in the caller's transaction: a `Plan`, or a call of cancel or replace. */
export interface Operation<Result> {
  readonly table: string;
  /** Runs on PostgreSQL or SQLite. `runWrite` is for statements that have the condition `sql.isOpen`. */
  run(sql: Statements, query: Execute, runWrite?: Execute): Result | Promise<Result>;
  /** A `Plan` has none: `mysql.ts` publishes it. */
  runOnMySql?(session: MySqlSession): Promise<Result>;
}

/** Checked messages, and the table they go to. */
export class Plan implements Operation<Published[]> {
  readonly rows: Row[];
  readonly ownIds: Set<string>;
  readonly table: string;
  readonly hasTenant: boolean;

  constructor(messages: NewMessage[], table: string, payloadMax: number, encode: Encode | undefined) {
    this.rows = messages.map((message) => checked(message, newId(), payloadMax, encode));
    this.ownIds = new Set(this.rows.filter((_, index) => messages[index]?.id != null).map((row) => row.id));
    this.table = table;
    this.hasTenant = this.rows.some((row) => row.tenant !== undefined);
  }

  /** Publishes on PostgreSQL or SQLite, with a function that runs a statement. It is synchronous if that function is. */
  run(sql: Statements, query: Execute, runInsert: Execute = query): Published[] | Promise<Published[]> {
    const execute: Execute = (text, parameters) =>
      [sql.publish, sql.publishAfter, sql.publishOnCitus].includes(text) ? runInsert(text, parameters) : query(text, parameters);
    const flow = this.hasTenant ? this.#flowOnCitus(sql) : this.#flow(sql);
    let step = flow.next();
    while (!step.done) {
      const rows = execute(...step.value);
      if (!Array.isArray(rows)) return runAsync(flow, rows, execute);
      step = flow.next(firstColumn(rows));
    }
    return step.value;
  }

  /** One statement for all rows, so that a rollback to a savepoint cannot come between two of them. */
  *#flowOnCitus(sql: Statements): Flow<Published[]> {
    if (sql.publishOnCitus === undefined) throw tenantNeedsCitus();
    const ids = yield [sql.publishOnCitus, [JSON.stringify(this.rows)]];
    return ids.map((id, index) => ({ id, insertion: id === this.rows[index]?.id ? 'inserted' : 'duplicate' }));
  }

  *#flow(sql: Statements): Flow<Published[]> {
    const published: Published[] = [];
    let earlierId: string | undefined;
    for (const batch of batches(this.rows)) {
      const inserted = new Set(yield insert(sql, batch, earlierId));
      earlierId ??= [...inserted][0];
      for (const row of batch) {
        published.push(
          inserted.has(row.id) ? { id: row.id, insertion: 'inserted' } : yield* this.#notInserted(sql, row, earlierId),
        );
      }
    }
    return published;
  }

  /** Finds who holds the dedup key. A statement of its own: the insert's snapshot may not see the other row. */
  *#notInserted(sql: Statements, row: Row, earlierId: string | undefined): Flow<Published> {
    for (let tries = 0; tries < TRIES_MAX; tries++) {
      if (row.dedup_key !== null) {
        const [holder] = yield [sql.duplicateOf, [row.dedup_key, row.topic]];
        if (holder !== undefined) return { id: holder, insertion: 'duplicate' };
      }
      if (this.ownIds.has(row.id) && (yield [sql.sameId, [row.id]]).length > 0) throw idTaken(row.id);
      if (earlierId !== undefined && (yield [sql.sameId, [earlierId]]).length === 0) throw rolledBack();
      if ((yield insert(sql, [row], earlierId)).length > 0) return { id: row.id, insertion: 'inserted' };
    }
    throw new DedupKeyUnsettled(`dedup key ${JSON.stringify(row.dedup_key)} is taken and freed too fast`);
  }
}

/** `earlierId` is a message that the same call has already inserted. */
function insert(sql: Statements, rows: Row[], earlierId: string | undefined): [sql: string, parameters: string[]] {
  return earlierId === undefined ? [sql.publish, [JSON.stringify(rows)]] : [sql.publishAfter, [JSON.stringify(rows), earlierId]];
}

async function runAsync(flow: Flow<Published[]>, first: PromiseLike<unknown[]>, execute: Execute): Promise<Published[]> {
  let step = flow.next(firstColumn(await first));
  while (!step.done) step = flow.next(firstColumn(await execute(...step.value)));
  return step.value;
}

function* batches(rows: Row[]): Generator<Row[]> {
  let batch: Row[] = [];
  let characters = 0;
  for (const row of rows) {
    batch.push(row);
    characters += row.payload.length;
    if (batch.length === BATCH_MAX || characters >= BATCH_CHARACTERS) {
      yield batch;
      batch = [];
      characters = 0;
    }
  }
  if (batch.length > 0) yield batch;
}
