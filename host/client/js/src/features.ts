/**
 * Keeps binary payloads out of an upgraded outbox until its older relays, which cannot decode them, are stopped.
 *
 * The check is a condition of the insert. While the client waited for a separate statement, a rollback could overtake the insert.
 */
import { hasCode, Invalid } from './errors.js';
import type { MySqlSession, Sql } from './mysql-session.js';
import { firstColumn } from './rows.js';
import { type Database, qualifiedName } from './table.js';

const FEATURE = 'publishing binary payloads';
const UNDEFINED_FUNCTION = '42883';

export function notEnabled(cause?: unknown): Invalid {
  const message = `${FEATURE} is not enabled: stop all older relays, then run "outboxd migrate --enable-features"`;
  return new Invalid(message, cause === undefined ? {} : { cause });
}

/**
 * A select that returns a row if the features are enabled. On PostgreSQL it fails otherwise. An outbox whose tables a test suite
 * has emptied has no older relays.
 */
export function selectIfEnabled(database: Database, table: string): string {
  return database === 'postgres'
    ? `select 1 where cast(${qualifiedName(database, table, 'require_features')}('${FEATURE}') as text) is not null`
    : `select 1 from (select max(works_with) as latest from ${qualifiedName(database, table, 'versions')} where version > 0) as v
       where coalesce(latest, 6) >= 6`;
}

/** PostgreSQL's function exists since schema 6. */
export function rethrowOnPostgres(error: unknown): never {
  throw hasCode(error, UNDEFINED_FUNCTION) ? notEnabled(error) : error;
}

/** A session whose inserts throw unless the features are enabled. */
export function requiringFeatures(session: MySqlSession, outbox: string): MySqlSession {
  const select = selectIfEnabled('mysql', outbox);
  const andEnabled = ([condition, parameters]: Sql): Sql => [`exists (${select}) and ${condition}`, parameters];
  const insertIf = session.insertIf?.bind(session);
  return {
    query: session.query,
    select: (sql) => session.select(sql),
    ...(insertIf && { insertIf: (table, messages, condition) => insertIf(table, messages, andEnabled(condition)) }),
    async insert(table, messages) {
      if (await insertIf?.(table, messages, andEnabled(['true', []]))) return;
      if (firstColumn(await session.select([select, []])).length === 0) throw notEnabled();
      await session.insert(table, messages);
    },
  };
}
