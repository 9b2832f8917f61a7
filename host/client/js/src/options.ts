/** The options that all calls share, and a check for misspelled ones, which the compiler misses in JavaScript and in objects that are not literals. */
import { Invalid } from './errors.js';
import type { Encode } from './payload.js';
import { kind } from './values.js';

export interface OutboxOptions {
  /** The outbox table, written as in outboxd's configuration. Default: `outbox`. */
  table?: string | undefined;
  /** The largest payload, which should be the relay's `payload_max`. Bytes. Default: 1 MiB. */
  payloadMax?: number | undefined;
  /** Converts values of your own types in the payload. */
  encode?: Encode | undefined;
}

export const MESSAGE_OPTIONS = ['key', 'headers', 'delayMs', 'expiresMs', 'dedupKey', 'id', 'contentType', 'tenant'];
export const OUTBOX_OPTIONS = ['table', 'payloadMax', 'encode'];

/** `owner` names what the options were passed to. */
export function checkOptions(owner: string, options: unknown, known: string[]): void {
  if (typeof options !== 'object') throw new Invalid(`the options of ${owner} are ${kind(options)}; pass an object`);
  for (const [name, value] of Object.entries(options ?? {})) {
    if (value === undefined || known.includes(name)) continue;
    const similar = known.find((each) => isSimilar(name, each));
    const advice = similar ? `did you mean "${similar}"?` : `it takes ${known.join(', ')}`;
    throw new Invalid(`${owner} has no option ${JSON.stringify(name)}; ${advice}`);
  }
}

/** Matches `dedup_key` and `dedupeKey` to `dedupKey`, and `delay` to `delayMs`. */
function isSimilar(name: string, known: string): boolean {
  const start = (text: string) => text.toLowerCase().slice(0, 5);
  return start(name) === start(known);
}
