import { CONTENT_TYPE_HEADER, checkContentType, encodeBinary } from './binary.js';
import { Invalid } from './errors.js';
import { type Encode, payloadText } from './payload.js';
import { builtinType, kind } from './values.js';

export const PAYLOAD_BYTES_MAX_DEFAULT = 1024 * 1024;

/** Longer waits are shortened to this: timestamps of databases end. */
const WAIT_MS_MAX = 100 * 365 * 24 * 3600 * 1000;

const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;

export interface MessageOptions {
  /** Messages of one topic and key belong to one target: an endpoint, a tenant, an aggregate. */
  key?: string | undefined;
  /** Strings that are passed to the plugin, as an object, a `Map` or `Headers`. One without a value is left out. */
  headers?:
    | Readonly<Record<string, string | null | undefined>>
    | (Iterable<[string, string]> & { get(name: string): unknown })
    | undefined;
  /** The message is due this long after its transaction began. Milliseconds. */
  delayMs?: number | undefined;
  /** The message is dead, reason `expired`, if it is not delivered this long after its transaction began. Milliseconds. */
  expiresMs?: number | undefined;
  /** Nothing is written while a message with the same topic and dedup key is in the table. */
  dedupKey?: string | undefined;
  /** A UUID of your own. Default: a new one of version 7. */
  id?: string | undefined;
  /** Makes the payload binary: any bytes, with a media type such as `application/x-protobuf`. */
  contentType?: string | undefined;
  /** The value of the distribution column. An outbox on Citus requires it, and others reject it. */
  tenant?: string | number | bigint | undefined;
}

/** A message to publish. */
export interface NewMessage extends MessageOptions {
  topic: string;
  /**
   * Any JSON value. A `BigInt` becomes a string, a `Set` an array and a `Map` an object. A `Uint8Array` or `Buffer` reaches the plugin
   * as it is. It must be JSON text, unless `contentType` is set.
   */
  payload: unknown;
}

/** A message as the statements take it. */
export interface Row {
  id: string;
  topic: string;
  key: string | null;
  payload: string;
  headers: Readonly<Record<string, string>>;
  dedup_key: string | null;
  delay_ms: number;
  expires_ms: number | null;
  tenant?: string;
}

/** The message as a row. Throws `Invalid` if no relay could deliver it. */
export function checked(message: NewMessage, id: string, payloadMax: number, encode: Encode | undefined): Row {
  if (message.topic === '') throw new Invalid('the topic is empty');
  const headers = checkHeaders(message.headers ?? {});
  const isBinary = message.contentType != null;
  if (isBinary) {
    headers[CONTENT_TYPE_HEADER] = checkContentType(message.contentType);
  } else if (CONTENT_TYPE_HEADER in headers) {
    throw new Invalid(`the header "${CONTENT_TYPE_HEADER}" is reserved; pass a content type instead`);
  }
  return {
    id: checkId(message.id ?? id),
    topic: checkText('topic', message.topic),
    key: message.key == null ? null : checkText('key', message.key),
    payload: isBinary ? encodeBinary(message.payload, payloadMax) : payloadText(message.payload, payloadMax, encode),
    headers,
    dedup_key: message.dedupKey == null ? null : checkText('dedup key', message.dedupKey),
    delay_ms: timeUntil('delayMs', message.delayMs) ?? 0,
    expires_ms: timeUntil('expiresMs', message.expiresMs),
    ...(message.tenant != null && { tenant: checkTenant(message) }),
  };
}

function checkTenant({ tenant, id }: NewMessage): string {
  if (id != null) throw new Invalid('a tenant cannot be combined with an id, which Citus cannot keep unique; use a dedup key');
  if (typeof tenant === 'string') return checkText('tenant', tenant);
  if (typeof tenant === 'bigint' || Number.isSafeInteger(tenant)) return String(tenant);
  throw new Invalid(`the tenant is ${kind(tenant)}; pass a string, a safe integer or a BigInt`);
}

/** For a database that would ignore a tenant. */
export function tenantNeedsCitus(): Invalid {
  return new Invalid('a tenant requires an outbox on Citus; leave it out');
}

export function checkHeaders(headers: object): Record<string, string> {
  const isCollection = ['Map', 'Headers', 'URLSearchParams'].includes(builtinType(headers));
  const hidesEntries = builtinType(headers) !== 'Object' && !isCollection && Object.keys(headers).length === 0;
  if (typeof headers !== 'object' || Array.isArray(headers) || hidesEntries) {
    throw new Invalid(`the headers are ${kind(headers)}; pass an object of texts`);
  }
  const entries = new Map<string, string>();
  for (const [name, value] of isCollection ? (headers as Iterable<[string, unknown]>) : Object.entries(headers)) {
    if (value == null) continue;
    checkText('name of a header', name);
    if (entries.has(name)) throw new Invalid(`the header ${JSON.stringify(name)} has several values; join them into one`);
    entries.set(name, checkText(`header ${JSON.stringify(name)}`, value, false));
  }
  return Object.fromEntries(entries);
}

export function checkText(field: string, text: unknown, isShown = true): string {
  if (typeof text !== 'string') throw new Invalid(`the ${field} is ${kind(text)}; pass a string`);
  const what = isShown ? `the ${field} ${JSON.stringify(text)}` : `the ${field}`;
  if (text.includes('\0')) throw new Invalid(`${what} contains a NUL`);
  if (!text.isWellFormed()) throw new Invalid(`${what} contains half a character (a lone surrogate)`);
  return text;
}

export function checkId(id: unknown): string {
  if (typeof id !== 'string' || !UUID.test(id)) {
    throw new Invalid(`the id ${typeof id === 'string' ? JSON.stringify(id) : `is ${kind(id)} and`} is not a valid UUID`);
  }
  return id.toLowerCase();
}

/** The time until a moment that has just passed is negative, and counts as zero. */
function timeUntil(field: string, ms: unknown): number | null {
  return milliseconds(field, typeof ms === 'number' ? Math.max(ms, 0) : ms);
}

export function milliseconds(field: string, ms: unknown): number | null {
  if (ms == null) return null;
  if (typeof ms !== 'number' || Number.isNaN(ms)) throw new Invalid(`${field} is ${kind(ms)}; pass a number of milliseconds`);
  if (ms < 0) throw new Invalid(`${field} is negative: ${ms}`);
  return Math.min(Math.floor(ms), WAIT_MS_MAX);
}
