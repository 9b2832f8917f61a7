/** Publishing on PostgreSQL, where the table's trigger rejects an insert that is a transaction of its own. */
import { hasCode, noTransaction } from './errors.js';
import type { Execute, Plan, Published } from './flow.js';

const NO_ACTIVE_SQL_TRANSACTION = '25P01';

/** `where` is the advice if no transaction is open. */
export function runOnPostgres(plan: Plan, where: string, execute: Execute): Promise<Published[]> {
  return Promise.resolve(plan.run('postgresql', execute)).catch((error: unknown) => {
    if (!hasCode(error, NO_ACTIVE_SQL_TRANSACTION)) throw error;
    throw noTransaction(`${where} (or, if you ran "set constraints all immediate", write a row before you publish)`);
  });
}
