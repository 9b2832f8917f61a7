/** Says what to pass instead of an object that no adapter accepts. */

const SUPPORTED =
  'pass a client of pg, a connection of mysql2, a database of better-sqlite3 or node:sqlite, ' +
  'a transaction of Prisma, Drizzle, Knex or Kysely, or fromQuery(…) for any other library';

export function adviceFor(connection: unknown): string {
  const given = Object(connection);
  const has = (...names: string[]) => names.every((name) => name in given);
  const wrap = (library: string, query: string) => `${library} needs a query function: pass fromQuery(database, ${query})`;
  if (has('@instanceof', 'query') || has('isTransactionActive', 'manager')) {
    return wrap('TypeORM', '(sql, values) => manager.query(sql, values)');
  }
  if (has('sequelize', 'afterCommit') || has('getQueryInterface')) {
    return wrap('Sequelize', '(sql, values) => sequelize.query(sql, { transaction, … })');
  }
  if (typeof given === 'function' && has('unsafe', 'array')) {
    return `postgres.js needs a query function: pass fromQuery('postgres', (text, values) => sql.unsafe(text, values))`;
  }
  if (has('connectionParameters', 'query') && !has('native')) {
    return 'this version of pg does not tell whether a transaction is open: install pg 8.21 or newer';
  }
  if (typeof given.then === 'function') return 'the connection is a promise; await it';
  const kind = connection == null ? String(connection) : `of type ${given.constructor?.name ?? 'object'}`;
  return `the connection is ${kind}; ${SUPPORTED}`;
}
