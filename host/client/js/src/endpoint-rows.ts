/** Reads a tenant's endpoints. Each row is JSON, which every driver returns alike. */
import type { Execute } from './flow.js';
import { base64 } from './mysql.js';
import { firstColumn } from './rows.js';
import { type Database, qualifiedName } from './table.js';

/** An integer that a `number` can't hold exactly is a `bigint`. */
export type FilterValue = string | number | bigint | boolean;

export interface EndpointConfig {
  /** Each field, such as `payload.region`, must have one of its values, or lie in its range. */
  filter?:
    | Record<string, FilterValue | readonly FilterValue[] | { min?: number | bigint; max?: number | bigint }>
    | null
    | undefined;
  /** One of the manifest's `endpoints.formats`. */
  format?: string | null | undefined;
}

/** A customer's webhook endpoint, without its secrets. */
export interface Endpoint {
  id: string;
  url: string;
  topics: string[];
  /** Once the endpoint is sealed, `[secret]` stands for each value, and for any credential in `url`. */
  headers: Record<string, string>;
  config: EndpointConfig;
  state: 'enabled' | 'disabled';
  disabledAt: Date | null;
  disabledReason: string | null;
  /** The first failure since the last success. */
  failingSince: Date | null;
  lastError: string | null;
  /** The end of the latest rotation's grace period. */
  previousSecretExpiresAt: Date | null;
  createdAt: Date;
}

const TEXTS = ['id', 'url', 'topics', 'headers', 'config', 'state', 'disabledReason', 'lastError'];
const TIMES = ['disabledAt', 'failingSince', 'previousSecretExpiresAt', 'createdAt'];

export function selectEndpoints(database: Database, table: string, tenant: string): Parameters<Execute> {
  const source = `as endpoint from ${qualifiedName(database, table, 'endpoints')} where tenant =`;
  if (database === 'sqlite') return [`select json_object(${fields((time) => time)}) ${source} ?`, [tenant]];
  if (database === 'postgres') {
    const list = fields((time) => `floor(extract(epoch from ${time}) * 1000)`);
    return [`select cast(json_build_object(${list}) as text) ${source} cast($1 as text)`, [tenant]];
  }
  const list = fields((time) => `timestampdiff(microsecond, '1970-01-01', ${time}) div 1000`);
  // Hexadecimal digits do not depend on the connection's character set.
  return [`select cast(hex(concat(json_object(${list}))) as char) ${source} from_base64(?)`, [base64(tenant)]];
}

/** Oldest first. */
export function parseEndpoints(database: Database, rows: unknown): Endpoint[] {
  const texts = firstColumn(rows).map((text) => (database === 'mysql' ? decodeURIComponent(text.replace(/../g, '%$&')) : text));
  return texts.map(parse).toSorted((a, b) => (a.id < b.id ? -1 : 1));
}

function fields(inMilliseconds: (column: string) => string): string {
  const column = (name: string) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  const texts = TEXTS.map((name) => `'${name}', ${column(name)}`);
  return [...texts, ...TIMES.map((name) => `'${name}', ${inMilliseconds(column(name))}`)].join(', ');
}

function parse(text: string): Endpoint {
  const row = JSON.parse(text, exactInteger);
  row.config ??= {};
  for (const name of TIMES) row[name] = row[name] === null ? null : new Date(row[name]);
  // Only PostgreSQL stores these as more than text.
  for (const name of ['topics', 'headers', 'config'])
    if (typeof row[name] === 'string') row[name] = JSON.parse(row[name], exactInteger);
  return row;
}

function exactInteger(_name: string, value: unknown, { source = '' }: { source?: string } = {}): unknown {
  return /^-?\d+$/.test(source) && !Number.isSafeInteger(value) ? BigInt(source) : value;
}
