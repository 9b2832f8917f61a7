// The SDK's functions that send to brokers, publish follow-ups and save checkpoints, and the conversion of their arguments.
import type { BrokerMessage, Message, PublishOptions, RedisCommand, RedisOptions, SendOptions } from 'outboxd';
import type { HostOutgoing, Pairs } from '../host.ts';
import { host, Refusal, requireMessage, state } from '../host.ts';
import { bytesOf, decode, encode, isBufferSource } from '../web/bytes.ts';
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
  const isWord = (word: unknown): boolean => /^(string|bigint|number)$/.test(typeof word) && !Number.isNaN(word);
  if (!Array.isArray(commands) || !commands.every((command) => Array.isArray(command) && command.every(isWord))) {
    throw new Refusal("writeToRedis needs commands of strings and numbers, as in [['SET', key, JSON.stringify(order)]]");
  }
  if (!requireMessage('writeToRedis') && id === undefined) throw new Refusal('in a batch, writeToRedis needs an id');
  const body = JSON.stringify({ commands: commands.map((command) => command.map(String)), unless });
  sendToBroker(`${broker}:commands`, String(commands.at(-1)?.[1]), body, { id: id ?? idempotencyKey(body) });
}

function outgoing(destination: string, body: unknown, options: SendOptions, known: string): HostOutgoing {
  const { key, id, headers, ...rest } = options;
  if (key instanceof Uint8Array) return outgoing(destination, body, { id, headers, ...withBinaryKey(key, rest) }, known);
  rejectUnknown(options, {}, known);
  const pairs = traced(pairsOf(headers)).concat(kafkaHeaders(rest, known));
  const bytes = body === null ? undefined : typeof body === 'string' ? encode(body) : encoded('body', body);
  requireStrings({ destination });
  return { destination, key: textOf('key', key), id: textOf('id', id), headers: pairs, body: bytes };
}

export function publish(topic: string, payload: unknown, options: PublishOptions = {}): void {
  const { key, headers, delay, delayMs, contentType = JSON_TYPE, ...rest } = options;
  requireMessage('publish');
  rejectUnknown(options, rest, 'key, headers, delay, contentType');
  requireStrings({ topic, contentType });
  if (delay && delayMs) throw new Refusal('publish has both delay and delayMs: leave one out');
  const waitMs = requireDelay(delay || (delayMs ?? delay ?? 0), delay ? 'bare' : 'named');
  if (!Number.isFinite(waitMs)) throw new Refusal(`the delay is ${waitMs}: ${DELAY_ADVICE}`);
  // A handler may forward a binary message's headers with a JSON payload.
  const pairs = pairsOf(headers).filter(([name]) => name !== CONTENT_TYPE_HEADER);
  const isJson = contentType === JSON_TYPE;
  if (!isJson) pairs.push([CONTENT_TYPE_HEADER, contentType]);
  if (!isJson && typeof payload !== 'string' && !isBufferSource(payload))
    throw new Refusal(`a payload of type ${contentType} must be a Uint8Array or a string`);
  if (isJson && isEncoded(payload))
    throw new Refusal('the payload is already JSON, and publish would encode it again: leave out JSON.stringify');
  host.publish({
    topic,
    key: textOf('key', key),
    payload: !isJson && typeof payload === 'string' ? encode(payload) : encoded('payload', payload),
    headers: pairs,
    delayMs: Math.min(Math.max(Math.ceil(waitMs), 0), Number.MAX_SAFE_INTEGER),
  });
  state.hasPublished = true;
}

export function requireDelay(delay: unknown, unit: 'bare' | 'named'): number {
  if (isPointInTime(delay)) throw new Refusal('the delay is a point in time: subtract Date.now()');
  const ms = millisecondsOf(delay, unit);
  if (ms === undefined) throw new Refusal(`the delay is ${JSON.stringify(delay)}: ${DELAY_ADVICE}`);
  return ms;
}

export function save(value: unknown, ...more: unknown[]): void {
  // `forEach(save)` passes two more.
  if (more.length === 1) throw new Refusal('a message has one checkpoint, without a name: write save(value)');
  requireMessage('save');
  host.save(json('checkpoint', value));
}

export function saved<T>(name?: unknown): T | undefined {
  if (typeof name === 'string') throw new Refusal('a message has one checkpoint, without a name: write saved()');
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
  if (typeof options !== 'object') throw new Refusal(`the options must be an object: { ${known} }`);
  const [name] = Object.keys(rest);
  if (name !== undefined) throw new Refusal(`unknown option "${name}"; known: ${known}`);
}

/** Checks the types here, because the native function's error would not say which value is wrong. */
function requireStrings(values: Record<string, unknown>): void {
  for (const [name, value] of Object.entries(values)) {
    if (typeof value !== 'string') throw new Refusal(`the ${name} is ${value}: give a string`);
  }
}

function encoded(what: string, value: unknown): Uint8Array {
  return isBufferSource(value) ? bytesOf(value) : json(what, value);
}

function json(what: string, value: unknown): Uint8Array {
  if (value instanceof Promise) throw new Refusal(`the ${what} is a promise: write \`await\` before it`);
  const text = stringify(what, value);
  if (text === undefined) throw new Refusal(`the ${what} is of type ${typeof value}, which JSON cannot hold`);
  return encode(text);
}

/** `JSON.stringify`, except that it rejects the values that it would replace by `{}` or null. */
export function stringify(what: string, value: unknown): string | undefined {
  const text: string | undefined = JSON.stringify(value);
  // A response may echo this text.
  state.lastJson = undefined;
  // A replacer is slow, and most values need none.
  if (text === undefined || !(host.mayLackContent(text) || (text.includes('null') && host.mayHaveNonFinite(value)))) return text;
  const isSpread = ({ payload }: Message): boolean => text.includes(JSON.stringify({ ...payload }).slice(0, -1));
  if (text.includes('{"0":123,"1":34,') && state.messages.some(isSpread))
    throw new Refusal(`the ${what} contains a payload's bytes: use jsonOf(message)`);
  return JSON.stringify(value, (_, inner: unknown) => {
    if (typeof inner === 'number' && !Number.isFinite(inner))
      throw new Refusal(`the ${what} contains ${inner}, which JSON would turn into null: check its calculation, or pass null`);
    if (inner instanceof Error && Object.keys(inner).length === 0)
      throw new Refusal(`the ${what} contains an Error, which JSON would turn into {}: pass String(error)`);
    if (inner instanceof Uint8Array)
      throw new Refusal(`the ${what} contains bytes, which JSON would turn into an object: pass toBase64()`);
    const tag = Object(inner)[Symbol.toStringTag];
    if (!OPAQUE.includes(tag) && !BODIES.includes(tag)) return inner;
    const advice = inner === value && BODIES.includes(tag) ? ', or send it with fetch' : '';
    throw new Refusal(`the ${what} contains a ${tag}, which JSON would turn into {}: convert it first${advice}`);
  });
}

/**
 * Returns whether the handler has just encoded an object, or an array of objects, to get this value. The same text from a message or
 * a response is data.
 */
export function isEncoded(value: unknown): boolean {
  return typeof value === 'string' && value === state.lastJson && /^(\[\s*)?\{/.test(value);
}

function textOf(what: string, value: unknown, advice = ''): string | undefined {
  if (typeof value === 'string') return value.toWellFormed();
  const text = value?.toString().toWellFormed();
  if (typeof value !== 'function' && !text?.startsWith('[object ')) return text;
  throw new Refusal(`the ${what} must be a string or a number${value instanceof Promise ? ': write `await` before it' : advice}`);
}

/** Converts headers to pairs, and leaves out those without a value. */
export function pairsOf(headers: Record<string, string> | Pairs | undefined): Pairs {
  if (headers === undefined || headers === null) return [];
  if (typeof headers !== 'object' || headers instanceof Uint8Array)
    throw new Refusal('the headers must be an object: check the order of the arguments');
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
