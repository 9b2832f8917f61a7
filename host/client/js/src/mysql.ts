/**
 * Publishing on MySQL and MariaDB, which have neither `on conflict do nothing` nor `returning`.
 *
 * An insert that meets a taken dedup key keeps locks until the commit, and on MySQL all other publishers wait for them. A message with a
 * dedup key is therefore looked up first, and inserted alone.
 *
 * Strings are sent in base64, so that the connection's character set and its `sql_mode` change no byte.
 */
import { base64 as bytesInBase64 } from './binary.js';
import { hasCode, Invalid, idTaken } from './errors.js';
import { BATCH_MAX, type Operation, type Plan, type Published } from './flow.js';
import { uuidOfHex } from './ids.js';
import { type Row, tenantNeedsCitus } from './message.js';
import { type MySqlSession, type Query, SHARE_LOCK, type Values } from './mysql-session.js';
import { firstColumn } from './rows.js';
import { qualifiedName } from './table.js';

/** The longest topic, key or dedup key that the table takes. */
const NAME_BYTES_MAX = 1000;

/**
 * The most that one INSERT of several messages sends. A larger message goes alone, and is compared with the server's `max_allowed_packet`
 * first.
 */
const INSERT_BYTES_MAX = 1024 * 1024;

/** The room for the statement around one message's values. */
const ROW_BYTES = 700;

const ER_DUP_ENTRY = '1062';

/** The length of an id in hexadecimal digits. */
const ID_DIGITS = 32;

interface Message extends Values {
  row: Row;
  bytes: number;
  /** Another message may have its dedup key or its id. */
  mayBeTaken: boolean;
}

export function runOnMySql<Result>(operation: Operation<Result>, session: MySqlSession): Promise<Result>;
export function runOnMySql(operation: Operation<unknown>, session: MySqlSession): Promise<unknown> {
  return operation.runOnMySql?.(session) ?? publish(operation as Plan, session);
}

async function publish(plan: Plan, session: MySqlSession): Promise<Published[]> {
  if (plan.hasTenant) throw tenantNeedsCitus();
  const table = qualifiedName('mysql', plan.table);
  const messages = plan.rows.map((row) => values(row, plan.ownIds.has(row.id)));
  const largest = messages.reduce((bytes, message) => Math.max(bytes, message.bytes), 0);
  if (largest > INSERT_BYTES_MAX) await checkSize(session.query, largest);

  const published: Published[] = [];
  for (const batch of batches(messages)) {
    if (batch[0]?.mayBeTaken) {
      published.push(await insertIfFree(session, table, batch[0]));
    } else {
      await session.insert(table, batch);
      published.push(...batch.map(inserted));
    }
  }
  return published;
}

function values(row: Row, hasOwnId: boolean): Message {
  for (const [field, text] of Object.entries({ topic: row.topic, key: row.key, 'dedup key': row.dedup_key })) {
    const bytes = new TextEncoder().encode(text ?? '').length;
    if (bytes > NAME_BYTES_MAX)
      throw new Invalid(`the ${field} has ${bytes} bytes; MySQL and MariaDB take at most ${NAME_BYTES_MAX}`);
  }
  const texts = [row.topic, row.key, row.payload, JSON.stringify(row.headers), row.dedup_key];
  const later = 'utc_timestamp(6) + interval cast(? as signed) * 1000 microsecond';
  const columns = [
    { sql: 'unhex(?)', value: row.id.replaceAll('-', '') },
    ...texts.map((text) => ({ sql: 'from_base64(?)', value: text && base64(text) })),
    { sql: later, value: row.delay_ms },
    { sql: later, value: row.expires_ms },
  ];
  const parameters = columns.filter(({ value }) => value !== null).map(({ value }) => String(value));
  return {
    row,
    columns: columns.map(({ sql, value }) => (value === null ? 'null' : sql)),
    parameters,
    bytes: parameters.reduce((bytes, parameter) => bytes + parameter.length, ROW_BYTES),
    mayBeTaken: hasOwnId || row.dedup_key !== null,
  };
}

/** The server ends the connection if a packet is too large. */
export async function checkSize(query: Query, bytes: number): Promise<void> {
  const allowed = Number(firstValue(await query('select @@max_allowed_packet', [])));
  if (bytes > allowed) {
    throw new Invalid(
      `the message takes ${bytes} bytes to send, more than the server's max_allowed_packet of ${allowed}; raise that`,
    );
  }
}

function* batches(messages: Message[]): Generator<Message[]> {
  let batch: Message[] = [];
  let bytes = 0;
  for (const message of messages) {
    const isFull = batch.length === BATCH_MAX || bytes + message.bytes > INSERT_BYTES_MAX;
    if (batch[0] && (isFull || batch[0].mayBeTaken || message.mayBeTaken)) {
      yield batch;
      batch = [];
      bytes = 0;
    }
    batch.push(message);
    bytes += message.bytes;
  }
  if (batch.length > 0) yield batch;
}

async function insertIfFree(session: MySqlSession, table: string, message: Message): Promise<Published> {
  const { topic, dedup_key: dedupKey } = message.row;
  const byKey = `from ${table} as holder force index (dedup) where topic = from_base64(?) and dedup_key = from_base64(?)`;
  const key = dedupKey === null ? undefined : [topic, dedupKey].map(base64);
  try {
    if (key) {
      // The server decides first. While the client waits for a lookup, a rollback to a savepoint could overtake the insert.
      if (await session.insertIf?.(table, [message], [`not exists (select 1 ${byKey})`, key])) return inserted(message);
      const found = firstValue(await session.select([`select ${holder(table)} ${byKey}`, key]));
      if (found && (await stillExists(session.query, table, found))) return duplicate(found);
    }
    await session.insert(table, [message]);
    return inserted(message);
  } catch (error) {
    if (!hasCode(error, ER_DUP_ENTRY)) throw error;
  }
  // Only a locking read sees a row that is newer than the transaction's snapshot.
  const newer = key && firstValue(await session.query(`select lower(hex(id)) ${byKey} lock in share mode`, key));
  if (newer) return duplicate(newer);
  throw idTaken(message.row.id);
}

/**
 * The id of the message that holds a dedup key, followed by its `seq` if `stillExists` should lock that instead of the id.
 *
 * A lock on the `seq` blocks neither publishers nor relays, unless it is the newest one and was deleted: the lock then covers the end of the
 * index, where all publishers insert. A lock on the id makes relays skip the message, so it is not used for one that is long overdue.
 */
function holder(table: string): string {
  return `concat(lower(hex(id)), if(
    exists (select 1 from ${table} as later force index (published) where later.seq > holder.seq)
        or (state = 'pending' and available_at < utc_timestamp(6) - interval 10 second),
    seq, ''))`;
}

/**
 * A message in the transaction's snapshot may have been deleted since, and only a locking read can tell. It avoids the index `dedup`, where
 * it would take gap locks. MariaDB's snapshot isolation would fail the read if a relay has claimed the message.
 */
async function stillExists(query: Query, table: string, found: string): Promise<boolean> {
  const [id, seq] = [found.slice(0, ID_DIGITS), found.slice(ID_DIGITS)];
  const select = seq
    ? `select 1 from ${table} force index (published) where seq = cast(? as signed) limit 1`
    : `/*M!110602 set statement innodb_snapshot_isolation = off for */ select 1 from ${table} force index (primary) where id = unhex(?)`;
  return firstValue(await query(`${select} ${SHARE_LOCK}`, [seq || id])) !== undefined;
}

function inserted(message: Message): Published {
  return { id: message.row.id, insertion: 'inserted' };
}

function duplicate(hex: string): Published {
  return { id: uuidOfHex(hex.slice(0, ID_DIGITS)), insertion: 'duplicate' };
}

function firstValue(rows: unknown): string | undefined {
  return firstColumn(rows)[0];
}

export function base64(text: string): string {
  return bytesInBase64(new TextEncoder().encode(text));
}
