// The options of a Kafka record. The contract's record cannot grow, so they travel as reserved headers.
import type { KafkaOptions } from 'outboxd';
import type { Pairs } from '../host.ts';
import { host } from '../host.ts';
import { retry } from './failures.ts';

const isSchema = (value: unknown) => typeof value === 'string';

/** The header of each option, the values that it takes, and their check. */
const OPTIONS: Record<string, [string, string, (value: unknown) => boolean]> = {
  partition: ['partition', 'a whole number from 0', (value) => Number.isSafeInteger(value) && Number(value) >= 0],
  timestampMs: ['timestamp-ms', 'a whole number above 0', (value) => Number.isSafeInteger(value) && Number(value) > 0],
  keyConverter: ['key-converter', "'string', 'json' or 'hex'", (value) => /^(string|json|hex)$/.test(`${value}`)],
  keySchema: ['key-schema', 'JSON text', isSchema],
  valueConverter: ['value-converter', "'string' or 'json'", (value) => /^(string|json)$/.test(`${value}`)],
  valueSchema: ['value-schema', 'JSON text', isSchema],
};

/** `known` lists the other options, for the error about an unknown one. */
export function kafkaHeaders(options: KafkaOptions, known: string): Pairs {
  const headers: Pairs = [];
  for (const [name, value] of Object.entries(options)) {
    const option = OPTIONS[name];
    if (!option) throw new TypeError(`unknown option "${name}"; known: ${known}, ${Object.keys(OPTIONS).join(', ')}`);
    if (value === undefined || value === null) continue;
    const [header, expected, isValid] = option;
    if (!isValid(value)) throw new TypeError(`${name} must be ${expected}`);
    headers.push([`outboxd:kafka-${header}`, String(value)]);
  }
  if (headers.length > 0 && host.setting('outboxd:kafka-options') === undefined)
    throw retry('this relay would ignore the options of a Kafka record; upgrade it');
  return headers;
}

/** The contract's key is a string. UTF-8 passes as it is, which suits every broker. */
export function withBinaryKey(key: Uint8Array, options: KafkaOptions): KafkaOptions & { key: string } {
  try {
    return { ...options, key: host.decodeUtf8(key, true) };
  } catch {
    if (options.keyConverter) throw new TypeError('a binary key has no keyConverter: leave it out');
    return { ...options, key: key.toHex(), keyConverter: 'hex' };
  }
}
