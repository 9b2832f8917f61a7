// Messages for brokers and for the outbox, and checkpoints.
import { send } from 'outboxd:plugin/brokers@1.1.0';
import { save as saveBytes, saved as savedBytes } from 'outboxd:plugin/context@1.1.0';
import { publish as publishMessage } from 'outboxd:plugin/outbox@1.1.0';
import { notSent, retry } from './answers.ts';
import { traced } from './http.ts';

/** An object, or pairs as in `message.headers`. */
type MessageHeaders = Record<string, string> | [string, string][];

export interface SendOptions {
  /** Kafka chooses the partition by it. */
  key?: string | number;
  /** A repetition is recognised by it. Default: the step's idempotency key KEY, then KEY-2, KEY-3. */
  id?: string;
  headers?: MessageHeaders;
}

export interface PublishOptions {
  key?: string | number;
  headers?: MessageHeaders;
  /** The wait before the first attempt. */
  delayMs?: number;
}

/**
 * Sends a message, and returns when the broker has confirmed it. Text and bytes go as they are, `null` is Kafka's tombstone, and anything
 * else goes as JSON. Throws a `cancel` if the message itself is wrong, and a `retry` for any other failure.
 */
export function sendToBroker(
  broker: string,
  destination: string,
  body: unknown,
  { key, id, headers, ...rest }: SendOptions = {},
): void {
  refuseUnknown(rest, 'key, id, headers');
  const given = typeof body === 'string' ? new TextEncoder().encode(body) : body;
  const bytes = given === null ? undefined : bytesOf('body', given);
  const message = { destination, key: textOf(key), id: textOf(id), headers: traced(pairsOf(headers)), body: bytes };
  requireText({ broker, destination });
  try {
    send(broker, message);
  } catch (error) {
    throw notSent(error);
  }
}

/**
 * Publishes a message in the transaction that marks this one delivered. The payload goes as JSON; bytes go as they are. If the message is
 * wrong or not granted, the host ends the attempt here.
 */
export function publish(topic: string, payload: unknown, { key, headers, delayMs = 0, ...rest }: PublishOptions = {}): void {
  refuseUnknown(rest, 'key, headers, delayMs');
  requireText({ topic });
  if (!Number.isFinite(delayMs)) throw new TypeError(`delayMs is ${delayMs}: give a number of milliseconds`);
  const wait = Math.min(Math.max(Math.ceil(delayMs), 0), Number.MAX_SAFE_INTEGER);
  publishMessage({ topic, key: textOf(key), payload: bytesOf('payload', payload), headers: pairsOf(headers), delayMs: wait });
}

/** Keeps a value as JSON beside the message, durably, for `saved` in a later attempt. A new step begins, with keys of its own. */
export function save(value: unknown): void {
  saveBytes(json('checkpoint', value));
}

/** The last checkpoint of this message, or `undefined`. Read it before the first request. */
// biome-ignore lint/suspicious/noExplicitAny: as JSON.parse, since the handler knows what it saved
export function saved<T = any>(): T | undefined {
  const bytes = savedBytes();
  try {
    return bytes ? JSON.parse(new TextDecoder().decode(bytes)) : undefined;
  } catch (error) {
    throw retry(`the checkpoint is not what this plugin reads: ${error}`);
  }
}

/** A misspelled `delayMs` or `key` must not be dropped in silence. */
function refuseUnknown(options: object, known: string): void {
  const [name] = Object.keys(options);
  if (name !== undefined) throw new TypeError(`unknown option "${name}"; known: ${known}`);
}

/** The bindings would end the call without naming the value. */
function requireText(values: Record<string, unknown>): void {
  for (const [name, value] of Object.entries(values)) {
    if (typeof value !== 'string') throw new TypeError(`the ${name} is ${value}: give a string`);
  }
}

function bytesOf(what: string, value: unknown): Uint8Array {
  return value instanceof Uint8Array ? value : json(what, value);
}

function json(what: string, value: unknown): Uint8Array {
  if (value instanceof Promise) throw new TypeError(`the ${what} is a promise: write \`await\` before it`);
  const text = stringify(what, value);
  if (text === undefined) throw new TypeError(`the ${what} is of type ${typeof value}, which JSON cannot hold`);
  return new TextEncoder().encode(text);
}

/** `JSON.stringify`, except that it rejects the values whose content it would replace by `{}`. */
export function stringify(what: string, value: unknown): string | undefined {
  const text: string | undefined = JSON.stringify(value);
  // A replacer is slow, and most texts need none.
  if (!text?.includes('{}')) return text;
  return JSON.stringify(value, (_, inner: unknown) => {
    const lost = [Map, Set, Promise].find((kind) => inner instanceof kind);
    if (lost) throw new TypeError(`the ${what} contains a ${lost.name}, which JSON would turn into {}: convert it first`);
    return inner;
  });
}

function textOf(value: string | number | undefined): string | undefined {
  return value?.toString().toWellFormed();
}

/** A header without a value is left out. */
function pairsOf(headers: MessageHeaders = {}): [string, string][] {
  const pairs: [string, string][] = Array.isArray(headers) ? headers : Object.entries(headers);
  return pairs.map(([name, value]) => [name, textOf(value)]).filter((pair): pair is [string, string] => pair[1] !== undefined);
}
