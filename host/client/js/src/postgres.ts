/** Publishing on PostgreSQL. An insert requires a marker that the statement before it sets, and that ends with the transaction. */
import { noTransaction } from './errors.js';
import type { Execute, Operation } from './flow.js';
import { firstColumn } from './rows.js';
import { statements } from './statements.js';

const MARK = `select set_config('outboxd.transaction', 'marked', true)`;
const IS_MARKED = `current_setting('outboxd.transaction', true) is not distinct from 'marked'`;
const REFUSED = 'refused';

/**
 * `where` is the advice if no transaction is open. `isSurelyOpen` returns true if a statement that is sent now will run in a transaction,
 * which saves the marker.
 */
export function runOnPostgres<Result>(
  plan: Operation<Result>,
  where: string,
  execute: Execute,
  isSurelyOpen: () => boolean = () => false,
): Promise<Result> {
  const insert = async (sql: string, parameters: string[]): Promise<unknown[]> => {
    if (isSurelyOpen()) return execute(guarded(sql, 'true'), parameters);
    // Queued together, so that the insert keeps its place before a commit that does not wait for it.
    const [, rows] = await Promise.all([execute(MARK, []), execute(guarded(sql, IS_MARKED), parameters)]);
    if (firstColumn(rows).includes(REFUSED)) throw noTransaction(where);
    return rows;
  };
  return Promise.resolve(plan.run(statements('postgres', plan), execute, insert));
}

function guarded(insert: string, isOpen: string): string {
  return `with guard as (select ${isOpen} as is_open), inserted as (${insert})
select id from inserted union all select '${REFUSED}' from guard where not is_open`;
}
