import { qualifiedName } from './table.js';

/** The SQL on one table. Every parameter is a text. */
export interface Statements {
  /**
   * Inserts a JSON array of rows, whose payloads are texts. Skips rows whose dedup key or id is taken; returns the ids of the others.
   */
  publish: string;
  /**
   * Like `publish`, but inserts nothing unless the message in the second parameter still exists. After a rollback to a savepoint, the
   * rest of a call's messages would otherwise be committed with the outer transaction.
   */
  publishAfter: string;
  /**
   * Returns the id of the message that holds a dedup key. Parameters: dedup key, topic. An adopted table may have dedup keys that are
   * unique without the topic.
   */
  duplicateOf: string;
  /** Returns the id if a message has it. */
  sameId: string;
  /** Inserts rows that have a tenant, and returns an id for each: its own, unless it is a duplicate. PostgreSQL only. */
  publishOnCitus?: string;
  /** The condition that keeps a write from happening outside a transaction. */
  isOpen: string;
}

/** On SQLite, an insert writes nothing unless the condition `isOpen` holds. */
export function statements(database: 'postgres' | 'sqlite', plan: { table: string }, isOpen = 'true'): Statements {
  const name = qualifiedName(database, plan.table);
  if (database === 'sqlite') return { ...sqlite(name, isOpen), isOpen };
  const guard = '(select is_open from guard)';
  const call = `${qualifiedName(database, plan.table, 'publish_citus')}(cast(cast($1 as text) as json))`;
  return { ...postgresql(name), isOpen: guard, publishOnCitus: `select id from ${call} as id where ${guard}` };
}

/** On PostgreSQL, `postgres.ts` defines `guard` in front of each insert. */
function postgresql(table: string): Omit<Statements, 'isOpen'> {
  const sameId = (id: string) => `select cast(id as text) as id from ${table} where id = cast(cast(${id} as text) as uuid)`;
  const insert = (condition: string) => `
insert into ${table} (id, topic, key, payload, headers, dedup_key, available_at, expires_at)
select
    n.id, n.topic, n.key, cast(n.payload as json), n.headers, n.dedup_key,
    now() + n.delay_ms * interval '1 millisecond',
    now() + n.expires_ms * interval '1 millisecond'
from json_to_recordset(cast(cast($1 as text) as json))
    as n (id uuid, topic text, key text, payload text, headers jsonb, dedup_key text, delay_ms bigint, expires_ms bigint)
where ${condition} and (select is_open from guard)
on conflict do nothing
returning cast(id as text) as id`;
  return {
    publish: insert('true'),
    publishAfter: insert(`exists (${sameId('$2')})`),
    duplicateOf: `select cast(id as text) as id from ${table} where dedup_key = $1 order by topic = $2 desc limit 1`,
    sameId: sameId('$1'),
  };
}

/** SQLite 3.35 knows these functions. Applications bring their own version. */
function sqlite(table: string, isOpen: string): Omit<Statements, 'isOpen'> {
  const sameId = `select id from ${table} where id = ?`;
  const insert = (condition: string) => `
insert into ${table} (id, topic, key, payload, headers, dedup_key, available_at, expires_at)
select
    json_extract(n.value, '$.id'),
    json_extract(n.value, '$.topic'),
    json_extract(n.value, '$.key'),
    json_extract(n.value, '$.payload'),
    json_extract(n.value, '$.headers'),
    json_extract(n.value, '$.dedup_key'),
    cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + json_extract(n.value, '$.delay_ms'),
    cast(round((julianday('now') - 2440587.5) * 86400000) as integer) + json_extract(n.value, '$.expires_ms')
from json_each(?) as n
where ${condition} and ${isOpen}
on conflict do nothing
returning id`;
  return {
    publish: insert('true'),
    publishAfter: insert(`exists (${sameId})`),
    duplicateOf: `select id from ${table} where dedup_key = ? order by topic = ? desc limit 1`,
    sameId,
  };
}
