import { Invalid } from './errors.js';

/** `mysql` includes MariaDB. */
export type Database = 'postgres' | 'mysql' | 'sqlite';

/** PostgreSQL silently cuts longer names. */
const NAME_BYTES_MAX = 63;

const PART = String.raw`([\p{Alphabetic}\p{Number}_$-]+|"(?:[^"\0]|"")+")`;
const NAME = new RegExp(`^(?:${PART}\\.)?${PART}$`, 'u');

/**
 * Schema and table, unquoted. The name is written as in outboxd's configuration: `outbox`, `billing.outbox`, `"Odd name"`.
 */
export function tableParts(name: string): [schema: string | undefined, table: string] {
  const match = NAME.exec(name);
  if (match === null) {
    throw new Invalid(
      `table ${JSON.stringify(name)} is not a valid name: write table or schema.table, and put a part with other characters ` +
        'than letters, digits, "_", "$" and "-" in double quotes',
    );
  }
  const schema = match[1] && unquoted(match[1]);
  const table = unquoted(match[2] ?? '');
  if ([schema, table].some((part) => bytes(part ?? '').length > NAME_BYTES_MAX)) {
    throw new Invalid(`table ${JSON.stringify(name)}: a name has at most ${NAME_BYTES_MAX} bytes`);
  }
  return [schema, table];
}

/** The quoted name of the table, or of its companion with this suffix. PostgreSQL's default schema is `public`, whatever the search path. */
export function qualifiedName(database: Database, table: string, suffix = ''): string {
  const [given] = tableParts(table);
  const schema = { postgres: given ?? 'public', mysql: given, sqlite: 'main' }[database];
  const name = quoted(database, derivedName(table, suffix));
  return schema === undefined ? name : `${quoted(database, schema)}.${name}`;
}

export function quoted(database: Database, name: string): string {
  const quote = database === 'mysql' ? '`' : '"';
  return `${quote}${name.replaceAll(quote, quote + quote)}${quote}`;
}

/** The unquoted name of the table, or of its companion with this suffix. A long name is shortened as outboxd shortens it. */
export function derivedName(table: string, suffix: string): string {
  const [, name] = tableParts(table);
  const full = suffix ? `${name}_${suffix}` : name;
  if (bytes(full).length <= NAME_BYTES_MAX) return full;
  const end = `_${fnv1a(name).slice(8)}_${suffix}`;
  const { read } = new TextEncoder().encodeInto(name, new Uint8Array(NAME_BYTES_MAX - end.length));
  return name.slice(0, read) + end;
}

/** The suffixes of the outbox's tables on any database, and of its view on MySQL. */
const TABLE_SUFFIXES = [
  '',
  'cancel',
  'cancelled',
  'control',
  'endpoint_call',
  'endpoint_deliveries',
  'endpoints',
  'interventions',
  'keys',
  'limits',
  'publish_binary',
  'readable',
  'replace',
  'replacements',
  'schedules',
  'sleepers',
  'tallies',
  'versions',
];

/** The names of all tables and views of an outbox, without their schema. Use it to hide them from a migration tool. */
export function outboxTables(table = 'outbox'): string[] {
  return TABLE_SUFFIXES.map((suffix) => derivedName(table, suffix));
}

/** The channel that a publish notifies on PostgreSQL. */
export function channelName(table: string): string {
  const [schema = 'public', name] = tableParts(table);
  const full = `${schema}.${name}`;
  return `outboxd:${bytes(`outboxd:${full}`).length <= NAME_BYTES_MAX ? full : fnv1a(full)}`;
}

/** The 64-bit FNV-1a hash, in hexadecimal. */
function fnv1a(text: string): string {
  const step = (hash: bigint, byte: number) => BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return bytes(text).reduce(step, 0xcbf29ce484222325n).toString(16).padStart(16, '0');
}

function bytes(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

function unquoted(part: string): string {
  return part.startsWith('"') ? part.slice(1, -1).replaceAll('""', '"') : part;
}
