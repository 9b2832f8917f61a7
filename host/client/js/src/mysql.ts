/**
 * The statements of a publish on MySQL and MariaDB, which have neither `on conflict do nothing` nor `returning`.
 *
 * An insert that meets a taken dedup key keeps locks until the commit, and on MySQL all other publishers wait for them. A message with a
 * dedup key is therefore looked up first, and inserted alone.
 *
 * Texts travel in base64, so that the connection's character set and its `sql_mode` change no byte.
 */
import { Invalid, idTaken } from './errors.js';
import { BATCH_MAX, onlyColumn, type Plan, type Published } from './flow.js';
import type { Row } from './message.js';
import { tableParts } from './table.js';

/** The longest topic, key or dedup key that the table takes. */
const NAME_BYTES_MAX = 1000;

/**
 * The most that one INSERT of several messages sends. A larger message goes alone, and is compared with the server's `max_allowed_packet`
 * first.
 */
const INSERT_BYTES_MAX = 1024 * 1024;

/** The room for the statement around one message's values. */
const ROW_BYTES = 600;

/** The most arguments in one call: far more would overflow the stack. */
const ARGUMENTS_MAX = 8192;

const ER_DUP_ENTRY = 1062;

/** Runs a statement. Answers the rows of a select, each an object or an array of columns. */
type Query = (sql: string, parameters: string[]) => PromiseLike<unknown>;

/** A message as one parenthesis of an INSERT. */
interface Values {
  row: Row;
  sql: string;
  parameters: string[];
  bytes: number;
  /** Another message may have its dedup key or its id. */
  mayBeTaken: boolean;
}

/** Publishes with a function that runs a statement in an open transaction. */
export async function runOnMySql(plan: Plan, query: Query): Promise<Published[]> {
  const parts = tableParts(plan.table).filter((part) => part !== undefined);
  const table = parts.map((part) => `\`${part.replaceAll('`', '``')}\``).join('.');
  const messages = plan.rows.map((row) => values(row, plan.ownIds.has(row.id)));
  const largest = messages.reduce((bytes, message) => Math.max(bytes, message.bytes), 0);
  if (largest > INSERT_BYTES_MAX) await checkSize(query, largest);

  const published: Published[] = [];
  for (const batch of batches(messages)) {
    published.push(...(await (batch[0]?.mayBeTaken ? insertIfFree(query, table, batch[0]) : insert(query, table, batch))));
  }
  return published;
}

function values(row: Row, hasOwnId: boolean): Values {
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
    sql: `(${columns.map(({ sql, value }) => (value === null ? 'null' : sql)).join(', ')})`,
    parameters,
    bytes: parameters.reduce((bytes, parameter) => bytes + parameter.length, ROW_BYTES),
    mayBeTaken: hasOwnId || row.dedup_key !== null,
  };
}

/** The server ends the connection if a packet is too large. */
async function checkSize(query: Query, bytes: number): Promise<void> {
  const allowed = Number(await selectOne(query, 'select @@max_allowed_packet', []));
  if (bytes > allowed) {
    throw new Invalid(
      `the message takes ${bytes} bytes to send, more than the server's max_allowed_packet of ${allowed}; raise that`,
    );
  }
}

function* batches(messages: Values[]): Generator<Values[]> {
  let batch: Values[] = [];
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

async function insert(query: Query, table: string, batch: Values[]): Promise<Published[]> {
  const columns = 'id, topic, `key`, payload, headers, dedup_key, available_at, expires_at';
  const parameters = batch.flatMap((each) => each.parameters);
  await query(`insert into ${table} (${columns}) values ${batch.map((each) => each.sql).join(', ')}`, parameters);
  return batch.map((each) => ({ id: each.row.id, insertion: 'inserted' }));
}

async function insertIfFree(query: Query, table: string, message: Values): Promise<Published[]> {
  const select = `select lower(hex(id)) from ${table} force index (dedup) where topic = from_base64(?) and dedup_key = from_base64(?)`;
  const earlier = await holder(query, select, message.row);
  if (earlier) return [earlier];
  try {
    return await insert(query, table, [message]);
  } catch (error) {
    if (!isDuplicate(error)) throw error;
  }
  // Only a locking read sees a row that is newer than the transaction's snapshot.
  const newer = await holder(query, `${select} lock in share mode`, message.row);
  if (newer) return [newer];
  throw idTaken(message.row.id);
}

async function holder(query: Query, select: string, row: Row): Promise<Published | undefined> {
  const hex = row.dedup_key === null ? undefined : await selectOne(query, select, [row.topic, row.dedup_key].map(base64));
  return hex ? { id: hex.replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'), insertion: 'duplicate' } : undefined;
}

async function selectOne(query: Query, select: string, parameters: string[]): Promise<string | undefined> {
  return ((await query(select, parameters)) as unknown[]).map(onlyColumn)[0];
}

/** Drizzle keeps the driver's error as its cause; Prisma keeps the number in `meta`. */
function isDuplicate(error: unknown): boolean {
  const { errno, cause, meta } = Object(error);
  return Number(errno ?? cause?.errno ?? meta?.code ?? meta?.driverAdapterError?.cause?.originalCode) === ER_DUP_ENTRY;
}

/** Does without `Buffer`, which some runtimes lack. */
function base64(text: string): string {
  const bytes = new TextEncoder().encode(text);
  let binary = '';
  for (let at = 0; at < bytes.length; at += ARGUMENTS_MAX) {
    binary += Reflect.apply(String.fromCharCode, null, bytes.subarray(at, at + ARGUMENTS_MAX));
  }
  return btoa(binary);
}
