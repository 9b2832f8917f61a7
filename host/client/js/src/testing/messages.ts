/** Reads and deletes the messages in the outbox. */
import type { Adapter } from '../adapters/adapter.js';
import { CONTENT_TYPE_HEADER, decodeBinary } from '../binary.js';
import { Invalid } from '../errors.js';
import { uuidOfHex } from '../ids.js';
import { columns } from '../rows.js';
import { type Database, qualifiedName } from '../table.js';
import { exists } from './create.js';

/** A message in the outbox. */
export interface Message {
  id: string;
  topic: string;
  /** The parsed JSON, or the `Uint8Array` of a binary payload. */
  payload: unknown;
  /** The content type of a binary payload. */
  contentType?: string;
  key: string | null;
  headers: Record<string, string>;
  dedupKey: string | null;
  /** The time from publishing until the message is due. It changes once a relay has claimed the message. Milliseconds. */
  delayMs: number;
}

type Row = [
  id: string,
  topic: string,
  payload: string,
  key: string | null,
  headers: string,
  dedupKey: string | null,
  delayMs: string,
];

/** Every column is read as a string, which libraries leave alone. MySQL's are in hexadecimal, which no character set changes. */
const READ: Record<Database, { text(column: string): string; key: string; delayMs: string; order: string }> = {
  postgres: {
    text: (column) => `cast(${column} as text)`,
    key: 'key',
    delayMs: 'round(extract(epoch from available_at - created_at) * 1000)',
    order: 'seq, id',
  },
  mysql: {
    text: (column) => `hex(cast(${column} as binary))`,
    key: '`key`',
    delayMs: 'timestampdiff(microsecond, created_at, available_at) div 1000',
    order: 'seq',
  },
  sqlite: { text: (column) => `cast(${column} as text)`, key: 'key', delayMs: 'available_at - created_at', order: 'rowid' },
};

export async function read({ database, query }: Adapter, table: string): Promise<Message[]> {
  const sql = READ[database];
  const selected = [
    database === 'mysql' ? 'lower(hex(id))' : 'id',
    'topic',
    'payload',
    sql.key,
    'headers',
    'dedup_key',
    sql.delayMs,
  ];
  const list = selected.map((column, index) => `${sql.text(column)} as c${index}`).join(', ');
  const rows = columns(await query(`select ${list} from ${qualifiedName(database, table)} order by ${sql.order}`, []));
  return rows.map((row) => {
    const texts = database === 'mysql' ? row.map((hex) => (hex === null ? null : fromHex(String(hex)))) : row;
    const [id, topic, payload, key, headers, dedupKey, delayMs] = texts as Row;
    const { [CONTENT_TYPE_HEADER]: contentType, 'outboxd-replace-key': _, ...ownHeaders } = JSON.parse(headers);
    return {
      id: database === 'mysql' ? uuidOfHex(id) : id,
      topic,
      ...(contentType === undefined ? { payload: JSON.parse(payload) } : { payload: decodeBinary(payload), contentType }),
      key,
      headers: ownHeaders,
      dedupKey,
      delayMs: Number(delayMs),
    };
  });
}

export async function clear(adapter: Adapter, table: string): Promise<void> {
  const empty = (suffix: string) =>
    (adapter.run ?? adapter.query)(`delete from ${qualifiedName(adapter.database, table, suffix)}`, []);
  if (!(await exists(adapter, table, 'versions')) && (await exists(adapter, table, ''))) {
    throw new Invalid(
      `table ${JSON.stringify(table)} is not an outbox of outboxd, so nothing was deleted; pass the outbox's table`,
    );
  }
  await empty('');
  if (await exists(adapter, table, 'endpoints')) await empty('endpoints');
}

function fromHex(hex: string): string {
  return decodeURIComponent(hex.replaceAll(/../g, '%$&'));
}
