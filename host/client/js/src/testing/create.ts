/** Creates the outbox with the statements of `outboxd migrate`. The connection may be a pool, so no lock spans two statements. */
import type { Adapter } from '../adapters/adapter.js';
import { hasCode, Invalid } from '../errors.js';
import { isMissingTable } from '../missing-table.js';
import { columns } from '../rows.js';
import { channelName, type Database, derivedName, qualifiedName, quoted, tableParts } from '../table.js';
import { SCHEMA } from './schema.js';

const ER_DUP_FIELDNAME = '1060';
const ER_UNSUPPORTED_PS = '1295';
const ER_LOCK_DEADLOCK = '1213';
/** One of the parallel test workers wins each deadlock, so few attempts are needed. */
const ATTEMPTS_MAX = 50;

export async function create(adapter: Adapter, table: string): Promise<void> {
  const { database } = adapter;
  const [schema = 'main'] = tableParts(table);
  if (database === 'sqlite' && schema !== 'main') {
    throw new Invalid(
      `table ${JSON.stringify(table)}: SQLite has no schema ${JSON.stringify(schema)}; write the table's name alone`,
    );
  }
  if (await isCreated(adapter, table)) return;

  const statements = createStatements(database, table);
  if (database === 'postgres') await adapter.query(atomically(table, statements), []);
  else if (database === 'mysql') await createOnMySql(adapter, statements);
  else await createOnSqlite(adapter, table, statements);
}

/** The table of versions is created first and filled last, and another test worker may be between the two. */
async function isCreated(adapter: Adapter, table: string): Promise<boolean> {
  const incomplete = (...suffixes: string[]) => {
    const [present, absent] = suffixes.map((suffix) => JSON.stringify(derivedName(table, suffix)));
    return new Invalid(`table ${present} exists without ${absent}; drop it, pass another table, or run "outboxd migrate"`);
  };
  const hasMessages = await exists(adapter, table, '');
  if (!(await exists(adapter, table, 'versions'))) {
    if (hasMessages) throw incomplete('', 'versions');
    return false;
  }
  // Negative versions mark single steps, and one of them is written before the outbox is complete.
  const versions = await adapter.query(
    `select 1 from ${qualifiedName(adapter.database, table, 'versions')} where version > 0`,
    [],
  );
  // A test suite may have emptied it. Only SQLite's statements cannot run twice, and they commit together.
  if (columns(versions).length === 0) return adapter.database === 'sqlite' && hasMessages;
  if (!(await exists(adapter, table, ''))) throw incomplete('versions', '');
  return true;
}

/** Each statement can run twice, or finds that its column exists. A deadlock with another worker may undo several of them, so all run again. */
async function createOnMySql(adapter: Adapter, statements: string[]): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await runOnMySql(adapter, statements);
    } catch (error) {
      if (attempt === ATTEMPTS_MAX || !hasCode(error, ER_LOCK_DEADLOCK)) throw error;
    }
  }
}

async function runOnMySql({ query }: Adapter, statements: string[]): Promise<void> {
  for (const sql of statements) {
    try {
      await query(sql, []);
    } catch (error) {
      // Prisma prepares every statement, which MySQL cannot do for procedures. This client does not call them.
      if (!hasCode(error, ER_UNSUPPORTED_PS) && !hasCode(error, ER_DUP_FIELDNAME)) throw error;
    }
  }
  // The tables are committed already, and a rollback must not separate them from their version.
  await query('commit', []);
}

/** A savepoint is a transaction if none is open. The first statement waits for another worker that is creating the outbox. */
async function createOnSqlite(adapter: Adapter, table: string, [first, ...others]: string[]): Promise<void> {
  const run = (sql: string) => (adapter.run ?? adapter.query)(sql, []);
  await run('savepoint outboxd_testing');
  try {
    await run(String(first));
    if (!(await isCreated(adapter, table))) for (const sql of others) await run(sql);
  } catch (error) {
    await run('rollback to outboxd_testing');
    throw error;
  } finally {
    await run('release outboxd_testing');
  }
}

export async function exists({ database, query }: Adapter, table: string, suffix: string): Promise<boolean> {
  // On PostgreSQL, an error would abort an open transaction.
  if (database === 'postgres') return columns(await query(findTable(table, suffix), [])).length > 0;
  try {
    await query(`select 1 from ${qualifiedName(database, table, suffix)} limit 0`, []);
    return true;
  } catch (error) {
    if (isMissingTable(error, table, suffix)) return false;
    throw error;
  }
}

function findTable(table: string, suffix: string): string {
  const [schema = 'public'] = tableParts(table);
  return `select 1 from pg_tables where schemaname = ${literal(schema)} and tablename = ${literal(derivedName(table, suffix))}`;
}

/** One statement of PostgreSQL, in which parallel test workers wait for each other. */
function atomically(table: string, statements: string[]): string {
  return `do ${literal(`begin
    perform pg_advisory_xact_lock(hashtextextended('outboxd create_outbox', 0));
    if exists (${findTable(table, 'versions')}) then return; end if;
    ${statements.map((sql) => `execute ${literal(sql)};`).join('\n')}
end`)}`;
}

function createStatements(database: Database, table: string): string[] {
  const fill = (_: string, form: string, suffix: string) => {
    if (form === 'name') return quoted(database, derivedName(table, suffix));
    if (form === 'channel') return literal(channelName(table));
    const name = qualifiedName(database, table, suffix);
    return form === 'literal' ? literal(name) : name;
  };
  return SCHEMA[database].map((lines) => lines.join('\n').replaceAll(/\{\{(\w+):(\w*)\}\}/g, fill));
}

function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}
