/**
 * Publishing on SQLite. An error such as a full disk can end a transaction without its ORM knowing, so the driver or SQLite itself is asked
 * whether one is open. In both functions, `where` is the advice if none is.
 */
import { noTransaction } from './errors.js';
import { type Execute, onlyColumn, type Plan, type Published } from './flow.js';

/** For a synchronous driver. `database` is the driver's own connection. */
export function runOnSqlite(plan: Plan, where: string, database: unknown, execute: Execute): Published[] | Promise<Published[]> {
  const { inTransaction, isTransaction } = Object(database);
  const isOpen: unknown = inTransaction ?? isTransaction;
  if (isOpen !== undefined && !isOpen) throw noTransaction(where);
  return plan.run('sqlite', execute);
}

/**
 * For a driver that hides its connection. `pragma foreign_keys` cannot be changed inside a transaction, which is the only test that neither
 * fails nor changes anything there.
 */
export async function runOnAsyncSqlite(plan: Plan, where: string, execute: Execute): Promise<Published[]> {
  const foreignKeys = async () => Number(onlyColumn((await execute('pragma foreign_keys', []))[0]));
  const before = await foreignKeys();
  // Queued together, so that the setting is restored before any other statement runs.
  const set = async (value: number) => execute(`pragma foreign_keys = ${value}`, []);
  const [, after] = await Promise.all([set(1 - before), foreignKeys(), set(before)]);
  if (after !== before) throw noTransaction(where);
  return plan.run('sqlite', execute);
}
