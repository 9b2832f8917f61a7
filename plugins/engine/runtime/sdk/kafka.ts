// The options of a Kafka record. The released WIT record can't get new fields, so they are passed as reserved headers.
import type { KafkaOptions } from 'outboxd';
import type { Pairs } from '../host.ts';
import { host, Refusal } from '../host.ts';

const isSchema = (value: unknown) => typeof value === 'string';

/** For each option: its header, a description of the valid values, and a check for them. */
const OPTIONS: Record<string, [string, string, (value: unknown) => boolean]> = {
  partition: ['partition', 'a whole number from 0', (value) => Number.isSafeInteger(value) && Number(value) >= 0],
  timestampMs: ['timestamp-ms', 'a whole number above 0', (value) => Number.isSafeInteger(value) && Number(value) > 0],
  keyConverter: ['key-converter', "'string', 'json' or 'hex'", (value) => /^(string|json|hex)$/.test(`${value}`)],
  keySchema: ['key-schema', 'JSON text', isSchema],
  valueConverter: ['value-converter', "'string' or 'json'", (value) => /^(string|json)$/.test(`${value}`)],
  valueSchema: ['value-schema', 'JSON text', isSchema],
};

/** Converts the options to headers. `known` lists the caller's other options, for the error about an unknown one. */
export function kafkaHeaders(options: KafkaOptions, known: string): Pairs {
  const headers: Pairs = [];
  for (const [name, value] of Object.entries(options)) {
    const option = OPTIONS[name];
    if (!option) throw new Refusal(`unknown option "${name}"; known: ${known}, ${Object.keys(OPTIONS).join(', ')}`);
    if (value === undefined || value === null) continue;
    const [header, expected, isValid] = option;
    if (!isValid(value)) throw new Refusal(`${name} must be ${expected}`);
    headers.push([`outboxd:kafka-${header}`, String(value)]);
  }
  return headers;
}

/** The host takes a key as a string. Valid UTF-8 is passed as it is, which suits every broker. Other bytes are passed in hex. */
export function withBinaryKey(key: Uint8Array, options: KafkaOptions): KafkaOptions & { key: string } {
  try {
    return { ...options, key: host.decodeUtf8(key, true) };
  } catch {
    if (options.keyConverter) throw new Refusal('a binary key has no keyConverter: leave it out');
    return { ...options, key: key.toHex(), keyConverter: 'hex' };
  }
}
