// The SDK's functions that send to brokers, publish follow-ups and save checkpoints, and the conversion of their arguments.
import type { BrokerMessage, PublishOptions, RedisCommand, RedisOptions, SendOptions } from 'outboxd';
import type { HostOutgoing, Pairs } from '../host.ts';
import { host, requireMessage } from '../host.ts';
import { decode, encode } from '../web/bytes.ts';
import type { Failure } from './failures.ts';
import { DELAY_ADVICE, isPointInTime, millisecondsOf, notSent, retry } from './failures.ts';
import { kafkaHeaders, withBinaryKey } from './kafka.ts';
import { idempotencyKey, noteStart, traced } from './requests.ts';

/** Marks a payload that is not JSON. */
export const CONTENT_TYPE_HEADER = 'outboxd-content-type';
export const JSON_TYPE = 'application/json';

/** Classes whose content JSON cannot see, by their tags, so that those of polyfills count too. */
const OPAQUE = ['ArrayBuffer', 'DataView', 'Headers', 'Map', 'Promise', 'ReadableStream', 'Request', 'Response', 'Set'];
/** Opaque too, but `fetch` can send them. */
const BODIES = ['Blob', 'File', 'FormData', 'URLSearchParams'];

export function sendToBroker(broker: string, destination: string, body: unknown, options: SendOptions = {}): void {
  requireMessage('sendToBroker');
  const message = outgoing(destination, body, options, 'key, id, headers');
  requireStrings({ broker });
  const noteEnd = noteStart();
  try {
    host.sendToBroker(broker, message);
  } catch (error) {
    throw notSent(error);
  }
  noteEnd();
}

export function sendAllToBroker(broker: string, messages: BrokerMessage[]): (Failure | undefined)[] {
  requireMessage('sendAllToBroker');
  requireStrings({ broker });
  const all = Array.from(messages, ({ destination, body, ...options }) =>
    outgoing(destination, body, options, 'destination, body, id, key, headers'),
  );
  const failures = host.sendAllToBroker(broker, all).map((error) => error && notSent(error));
  const noteEnd = noteStart();
  if (failures.length === 0 || failures.includes(undefined)) noteEnd();
  return failures;
}

export function writeToRedis(broker: string, commands: RedisCommand[], options: RedisOptions = {}): void {
  const { id, unless, ...rest } = options;
  rejectUnknown(options, rest, 'id, unless');
  requireStrings({ broker });
  const isWord = (word: unknown): boolean => typeof word === 'string' || typeof word === 'bigint' || Number.isFinite(word);
  if (!Array.isArray(commands) || !commands.every((command) => Array.isArray(command) && command.every(isWord))) {
    throw new TypeError("writeToRedis needs commands of strings and numbers, as in [['SET', key, JSON.stringify(order)]]");
  }
  if (!requireMessage('writeToRedis') && id === undefined) throw new TypeError('in a batch, writeToRedis needs an id');
  const body = JSON.stringify({ commands: commands.map((command) => command.map(String)), unless });
  sendToBroker(`${broker}:commands`, String(commands.at(-1)?.[1]), body, { id: id ?? idempotencyKey(body) });
}

function outgoing(destination: string, body: unknown, options: SendOptions, known: string): HostOutgoing {
  const { key, id, headers, ...rest } = options;
  if (key instanceof Uint8Array) return outgoing(destination, body, { id, headers, ...withBinaryKey(key, rest) }, known);
  rejectUnknown(options, {}, known);
  const pairs = traced(pairsOf(headers)).concat(kafkaHeaders(rest, known));
  const bytes = body === null ? undefined : bytesOf('body', typeof body === 'string' ? encode(body) : body);
  requireStrings({ destination });
  return { destination, key: textOf('key', key), id: textOf('id', id), headers: pairs, body: bytes };
}

export function publish(topic: string, payload: unknown, options: PublishOptions = {}): void {
  const { key, headers, delay, delayMs, contentType = JSON_TYPE, ...rest } = options;
  requireMessage('publish');
  rejectUnknown(options, rest, 'key, headers, delay, contentType');
  requireStrings({ topic, contentType });
  if (delay !== undefined && delayMs !== undefined) throw new TypeError('publish has both delay and delayMs: leave one out');
  const waitMs = delayMs === undefined ? requireDelay(delay ?? 0, 'bare') : requireDelay(delayMs, 'named');
  if (!Number.isFinite(waitMs)) throw new TypeError(`the delay is ${waitMs}: ${DELAY_ADVICE}`);
  // A handler may forward a binary message's headers with a JSON payload.
  const pairs = pairsOf(headers).filter(([name]) => name !== CONTENT_TYPE_HEADER);
  if (contentType !== JSON_TYPE) pairs.push([CONTENT_TYPE_HEADER, contentType]);
  else if (isEncoded(payload))
    throw new TypeError('the payload is already JSON, and publish would encode it again: leave out JSON.stringify');
  host.publish({
    topic,
    key: textOf('key', key),
    payload: contentType === JSON_TYPE ? bytesOf('payload', payload) : binaryOf(payload, contentType),
    headers: pairs,
    delayMs: Math.min(Math.max(Math.ceil(waitMs), 0), Number.MAX_SAFE_INTEGER),
  });
  noteStart()();
}

export function requireDelay(delay: unknown, unit: 'bare' | 'named'): number {
  if (isPointInTime(delay)) throw new TypeError('the delay is a point in time: subtract Date.now()');
  const ms = millisecondsOf(delay, unit);
  if (ms === undefined) throw new TypeError(`the delay is ${JSON.stringify(delay)}: ${DELAY_ADVICE}`);
  return ms;
}

export function save(value: unknown, ...more: unknown[]): void {
  // `forEach(save)` passes two more.
  if (more.length === 1) throw new TypeError('a message has one checkpoint, without a name: write save(value)');
  requireMessage('save');
  host.save(json('checkpoint', value));
}

export function saved<T>(name?: unknown): T | undefined {
  if (typeof name === 'string') throw new TypeError('a message has one checkpoint, without a name: write saved()');
  requireMessage('saved');
  const bytes = host.saved();
  try {
    return bytes ? JSON.parse(decode(bytes)) : undefined;
  } catch (error) {
    throw retry(`the checkpoint has an unexpected format: ${error}`);
  }
}

/** Throws if `rest` has any option left, so that a misspelled `delayMs` or `key` is not dropped silently. */
export function rejectUnknown(options: unknown, rest: object, known: string): void {
  if (typeof options !== 'object') throw new TypeError(`the options must be an object: { ${known} }`);
  const [name] = Object.keys(rest);
  if (name !== undefined) throw new TypeError(`unknown option "${name}"; known: ${known}`);
}

/** Checks the types here, because the native function's error would not say which value is wrong. */
function requireStrings(values: Record<string, unknown>): void {
  for (const [name, value] of Object.entries(values)) {
    if (typeof value !== 'string') throw new TypeError(`the ${name} is ${value}: give a string`);
  }
}

function binaryOf(payload: unknown, contentType: string): Uint8Array {
  if (payload instanceof Uint8Array) return payload;
  if (typeof payload === 'string') return encode(payload);
  throw new TypeError(`a payload of type ${contentType} must be a Uint8Array or a string`);
}

function bytesOf(what: string, value: unknown): Uint8Array {
  return value instanceof Uint8Array ? value : json(what, value);
}

function json(what: string, value: unknown): Uint8Array {
  if (value instanceof Promise) throw new TypeError(`the ${what} is a promise: write \`await\` before it`);
  const text = stringify(what, value);
  if (text === undefined) throw new TypeError(`the ${what} is of type ${typeof value}, which JSON cannot hold`);
  return encode(text);
}

/** `JSON.stringify`, except that it rejects the values that it would replace by `{}` or null. */
export function stringify(what: string, value: unknown): string | undefined {
  const text: string | undefined = JSON.stringify(value);
  // A replacer is slow, and most values need none.
  if (text === undefined || !(host.mayLackContent(text) || (text.includes('null') && host.mayHaveNonFinite(value)))) return text;
  if (text.includes('{"0":123,"1":34,')) throw new TypeError(`the ${what} contains a payload's bytes: use jsonOf(message)`);
  return JSON.stringify(value, (_, inner: unknown) => {
    if (typeof inner === 'number' && !Number.isFinite(inner))
      throw new TypeError(`the ${what} contains ${inner}, which JSON would turn into null: check its calculation, or pass null`);
    if (inner instanceof Error && Object.keys(inner).length === 0)
      throw new TypeError(`the ${what} contains an Error, which JSON would turn into {}: pass String(error)`);
    if (inner instanceof Uint8Array)
      throw new TypeError(`the ${what} contains bytes, which JSON would turn into an object: pass toBase64()`);
    const tag = Object(inner)[Symbol.toStringTag];
    if (!OPAQUE.includes(tag) && !BODIES.includes(tag)) return inner;
    const advice = inner === value && BODIES.includes(tag) ? ', or send it with fetch' : '';
    throw new TypeError(`the ${what} contains a ${tag}, which JSON would turn into {}: convert it first${advice}`);
  });
}

/** Returns whether a value is the JSON text of an object or an array. */
export function isEncoded(value: unknown): boolean {
  try {
    return typeof value === 'string' && typeof (JSON.parse(value) ?? 0) === 'object';
  } catch {
    return false;
  }
}

function textOf(what: string, value: unknown, advice = ''): string | undefined {
  if (typeof value === 'string') return value.toWellFormed();
  const text = value?.toString().toWellFormed();
  if (typeof value !== 'function' && !text?.startsWith('[object ')) return text;
  throw new TypeError(
    `the ${what} must be a string or a number${value instanceof Promise ? ': write `await` before it' : advice}`,
  );
}

/** Converts headers to pairs, and leaves out those without a value. */
export function pairsOf(headers: Record<string, string> | Pairs = {}): Pairs {
  if (typeof headers !== 'object' || headers === null || headers instanceof Uint8Array)
    throw new TypeError('the headers must be an object: check the order of the arguments');
  const pairs: Pairs = [];
  const entries = Symbol.iterator in headers ? Array.from(headers as Pairs) : Object.entries(headers);
  for (let at = 0; at < entries.length; at += 1) {
    const { 0: name, 1: given } = entries[at] as [string, unknown];
    const value =
      typeof given === 'string'
        ? given.toWellFormed()
        : textOf(`header "${name}"`, given, ': pass the headers themselves, not options');
    if (value !== undefined) pairs.push([name, value]);
  }
  return pairs;
}
