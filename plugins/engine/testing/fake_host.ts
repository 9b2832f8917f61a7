// The host's side of one call: it returns what the test has given, and records what the handler does. It refuses what a relay
// refuses whatever the manifest says.
import { isUtf8 } from 'node:buffer';
import { createHmac } from 'node:crypto';
import timers from 'node:timers';
import type { Message } from 'outboxd';
import type { Delivery, Given, Verdict } from 'outboxd/testing';
import { endRequest } from '../runtime/event_loop.ts';
import type { Exchanged, Host, HostOutgoing, HostRequest, Pairs } from '../runtime/host.ts';
import { CONTENT_TYPE_HEADER } from '../runtime/sdk/messages.ts';
import { headerOf } from '../runtime/sdk/requests.ts';
import { DEFAULT_KEY, defaultId, defaultKey } from './default_keys.ts';
import { Exit } from './natives.ts';
import { optOut, reusesKey, type Sent, sentOf } from './writes.ts';

export interface Call {
  functions: Partial<Host>;
  effects: Omit<Delivery, keyof Verdict | 'outcomes'>;
  /** Why the host has ended the call, which a handler can't catch. */
  halt?: Exit;
  requestsInFlight: number;
  sent: Sent[];
  /** How many of `sent` came before the last checkpoint, if there is one. */
  checkpoint?: number;
  /** What the SDK has reported after a success. */
  reports: string[];
  /** Whether the SDK has ended the call for a mistake. */
  isRefused?: boolean;
}

const DEADLINE_MS = 30_000;
const TOKEN = /^[\w!#$%&'*+.^`|~-]+$/;
const PLACEHOLDER = /(?:\{\{|%7B%7B)secret(?::|%3A)(.+?)(?:\}\}|%7D%7D)/g;
const NEEDS_ID = 'a broker message needs an id in a batch; pass the ID of its outbox message';

/** A test may mock the timers later. */
const { setImmediate } = timers;
let lastRequestId = 0;

export function encoded(value: unknown): Uint8Array<ArrayBuffer> {
  if (value instanceof Uint8Array) return new Uint8Array(value);
  return new TextEncoder().encode(typeof value === 'string' ? value : JSON.stringify(value));
}

function decoded(bytes: Uint8Array): unknown {
  if (!isUtf8(bytes)) return new Uint8Array(bytes);
  const text = new TextDecoder().decode(bytes);
  try {
    return JSON.parse(text);
  } catch {
    return text;
  }
}

function lowercase(pairs: Pairs): Pairs {
  return pairs.map(([name, value]) => [name.toLowerCase(), String(value)]);
}

function contractError(tag: string, why?: string): Error {
  return Object.assign(new Error(why ? `${tag}: ${why}` : tag), { payload: { tag } });
}

function size(...parts: (string | Pairs | undefined)[]): number {
  return Buffer.byteLength(parts.flat(2).join(''));
}

function typeOf(name: string, setting: unknown): string {
  if (typeof setting === 'number') return Number.isInteger(setting) ? 'integer' : 'float';
  if (typeof setting === 'string' || typeof setting === 'boolean') return typeof setting;
  throw new TypeError(`the setting "${name}" must be a string, a number or a boolean`);
}

function checkRequest(method: string, url: string, headers: Pairs): void {
  const denied = (why: string): Error => contractError('denied', why);
  if (!/^(https?:\/\/|\{\{secret:)/i.test(url)) throw denied(`"${url}" is not an HTTP URL`);
  if (/[^!-~]|\\/.test(url)) throw denied(`"${url}" is not a valid URL`);
  if (/^\w+:\/\/[^/?#]*@/.test(url)) throw denied('a URL with user or password in it is refused; use a header');
  if (/^\w+:\/\/[^/?#]*\{\{secret:/.test(url)) throw denied('a secret can only start a URL, or be in its path or query');
  if (url.length > 8 << 10) throw denied('the URL is longer than 8 KiB');
  if (method === 'CONNECT' || method === 'TRACE') throw denied(`method ${method} is not for plugins`);
  if (headers.length > 100 || size(headers) > 64 << 10) throw denied('a request has at most 100 headers of 64 KiB together');
  if (!TOKEN.test(method)) throw contractError('protocol', `"${method}" is not a valid method`);
  for (const [name, value] of headers) {
    if (!TOKEN.test(name)) throw contractError('protocol', `"${name}" is not a valid header name`);
    if (/[^\t -~\x80-\uffff]/.test(value))
      throw contractError('protocol', `the value of header "${name}" has line breaks or control characters`);
  }
}

function checkSend({ destination, id = '', key, headers }: HostOutgoing): void {
  if (headers.length > 100 || size(key, headers) > 60 << 10)
    throw contractError('refused', 'a message has at most 100 headers, and 60 KiB of key and headers');
  for (const name of [destination, id, ...headers.map(([name]) => name)]) {
    if (!name || size(name) > 255 || /\p{Cc}/u.test(name))
      throw contractError('refused', `"${name}" must have 1 to 255 bytes and no control character`);
  }
}

function whyUnpublishable({ topic, key, headers, payload }: Parameters<Host['publish']>[0]): string | undefined {
  if (!topic) return 'the topic is empty';
  if (size(topic) > 255 || size(key) > 255) return 'the topic or the key is too long; at most 255 fit';
  if (size(headers) > 64 << 10) return 'the headers have more than 64 KiB';
  if (`${topic}${key}${headers}`.includes('\0')) return 'the topic, the key or a header contains a NUL';
  const type = headerOf(headers, CONTENT_TYPE_HEADER);
  if (type !== undefined)
    return /^[\w!#$&^.+-]+\/[\w!#$&^.+-]+(;[ -z|~]*)?$/.test(type) ? undefined : `"${type}" is not a content type`;
  const isJson = isUtf8(payload) && !(caught(() => JSON.parse(Buffer.from(payload).toString())) instanceof Error);
  return isJson ? undefined : 'the payload is not JSON; to publish bytes, set a content type';
}

function caught<T>(work: () => T): T | Error {
  try {
    return work();
  } catch (error) {
    return error as Error;
  }
}

export function createCall(given: Given, { id, headers }: Pick<Message, 'id' | 'headers'>): Call {
  const effects: Call['effects'] = {
    requests: [],
    sends: [],
    published: [],
    saved: given.saved,
    logs: [],
    warnings: [],
    throttled: false,
  };
  const settings = new Map(Object.entries(given.settings ?? {}).map(([name, value]) => [name, String(value)]));
  const secrets = new Map(Object.entries(given.secrets ?? {}));
  const reserved = new Map([['outboxd:secrets', [...secrets.keys()].join('\n')]]);
  for (const [name, value] of Object.entries(given.settings ?? {}))
    reserved.set(`outboxd:setting-type:${name}`, typeOf(name, value));
  // In a relay, placeholders are random, so data can't contain one.
  const data = JSON.stringify([given.message, given.messages, given.replies, given.saved]);
  const traceparent = given.messages ? undefined : headerOf(headers, 'traceparent');
  let checkpoint: string | undefined;
  let step = 0;
  let saves = 0;

  const stepKey = (): string => (step > 0 ? `${id}-s${step}` : id);

  function halt(why: string): never {
    call.halt ??= new Exit(why);
    throw call.halt;
  }

  function rejectInBatch(what: string): void {
    if (given.messages) halt(`cannot ${what} in a batch`);
  }

  function secretsIn(...parts: (Uint8Array | string | Pairs | undefined)[]): string[] {
    const text = parts.map((part) => (part instanceof Uint8Array ? Buffer.from(part) : part)).join(' ');
    return [...text.matchAll(PLACEHOLDER)].map(([, name]) => `${name}`).filter((name) => !data.includes(`{{secret:${name}}}`));
  }

  function whyUnfilled(place: string, ...parts: Parameters<typeof secretsIn>): string | undefined {
    const [name] = secretsIn(...parts);
    return name && `the placeholder of secret "${name}" cannot be filled in ${place}; see docs/guides/secrets.md`;
  }

  function checkSecrets(url: string, headers: Pairs, body: Uint8Array): void {
    const basic = /^basic (.*)/i.exec(headerOf(headers, 'authorization') ?? '')?.[1] ?? '';
    const why = whyUnfilled('inside a body', body) ?? whyUnfilled('inside a Basic header', Buffer.from(basic, 'base64'));
    if (why) throw contractError('denied', why);
    // A test that passes no secrets says nothing about the grants.
    const name = given.secrets && secretsIn(url, headers).find((name) => !secrets.has(name));
    if (name)
      throw contractError(
        'denied',
        `secret "${name}" is not granted: add it to [grants.secrets], and to the \`secrets\` of deliver`,
      );
  }

  function readSecret(name: string): string {
    const value = secrets.get(name);
    if (value === undefined) throw new Error(`the secret "${name}" is not granted: add it to the \`secrets\` of deliver`);
    return value;
  }

  const hmacSha256: Host['hmacSha256'] = (name, bytes) =>
    new Uint8Array(createHmac('sha256', readSecret(name)).update(bytes).digest());

  function sendRequest(request: HostRequest, isInFlight = false): ReturnType<Host['sendRequest']> {
    const { method, body } = request;
    // A library may have escaped a placeholder's braces.
    const url = request.url.replace(PLACEHOLDER, '{{secret:$1}}');
    const hasDefault = headerOf(request.headers, 'idempotency-key') === DEFAULT_KEY;
    const issued = hasDefault ? defaultKey(stepKey(), { ...request, url }, call.sent) : undefined;
    const headers = request.headers.map(([name, value]): Pairs[0] => [name, value === DEFAULT_KEY ? `${issued?.key}` : value]);
    const reply = given.replies?.[effects.requests.length] ?? { error: 'connect' };
    const sent: Sent = { ...sentOf(stepKey(), { method, url, headers, body }), issued, isInFlight };
    if (isInFlight) setImmediate(() => Object.assign(sent, { isInFlight: false }));
    call.sent.push(sent);
    checkRequest(method, url, headers);
    checkSecrets(url, headers, body);
    if (reusesKey(call.sent, sent) && given.warnings?.idempotency_key !== false)
      throw contractError('denied', `${url} would get different bodies under one idempotency key; ${optOut('idempotency_key')}`);
    effects.requests.push({ method, url, headers: Object.fromEntries(lowercase(headers)), body: decoded(body) });
    if (reply.error) throw contractError(reply.error);
    const pairs = lowercase(Object.entries(reply.headers ?? {}));
    sent.status = reply.status ?? 200;
    sent.location = headerOf(pairs, 'location');
    return { status: sent.status, headers: pairs, body: encoded(reply.body) };
  }

  function exchange(method: string, url: string, own: Pairs, body: Uint8Array | string, isAsync = false): Exchanged {
    const defaults = Object.entries({ 'idempotency-key': DEFAULT_KEY, ...(traceparent && { traceparent }) });
    const missing = defaults.filter(([name]) => headerOf(own, name) === undefined);
    const response = sendRequest({ method, url, headers: [...missing, ...own], body: encoded(body) }, isAsync);
    return [response.status, JSON.stringify(response.headers), response.body, undefined];
  }

  const sendToBroker: Host['sendToBroker'] = (broker, message) => {
    if (given.messages && message.id === undefined) halt(NEEDS_ID);
    const isSent = (id: string): boolean => call.sent.some(({ content, status }) => status && content === `${broker} ${id}`);
    const { destination, key, id = defaultId(stepKey(), broker, message, isSent), headers, body } = message;
    const sent: Sent = { kind: 'write', url: '', content: `${broker} ${id}` };
    call.sent.push(sent);
    const why = whyUnfilled('inside a broker message', headers, body);
    if (why) throw contractError('denied', why);
    if (isSent(id)) throw contractError('refused', `this call has sent id "${id}" already; give each message its own`);
    checkSend({ ...message, id });
    const error = given.confirms?.[effects.sends.length]?.error;
    effects.sends.push({ broker, destination, key, id, headers: Object.fromEntries(headers), body: body ? decoded(body) : null });
    if (error) throw contractError(error);
    sent.status = 200;
  };

  const functions: Partial<Host> = {
    maxAttempts: () => undefined,
    deadlineMs: () => DEADLINE_MS,
    stepKey,
    traceparent: () => traceparent,
    outbox: () => undefined,
    pauseKey: () => rejectInBatch('pause a key'),
    setting: (name) => reserved.get(name) ?? settings.get(name),
    settings: () => [...settings],
    log(level, context, text) {
      if (context === 'outboxd:throttled') effects.throttled = true;
      else if (context !== 'outboxd:warning') effects.logs.push(text);
      else if (level === 'critical') call.isRefused = true;
      else (level === 'error' ? call.reports : effects.warnings).push(text);
    },
    readSecret,
    hmacSha256,
    ed25519: hmacSha256,
    sign(name, algorithm, bytes) {
      if (!/^(RS256|PS256|ES256|ES384|EdDSA|HS256)$/.test(algorithm)) throw new Error(`unknown algorithm "${algorithm}"`);
      return hmacSha256(name, bytes);
    },
    sendRequest,
    exchange,
    startRequest(method, url, headers, body) {
      const result = caught(() => exchange(method, url, headers as Pairs, body, true));
      const requestId = ++lastRequestId;
      call.requestsInFlight += 1;
      setImmediate(() => {
        call.requestsInFlight -= 1;
        endRequest(requestId, result);
      });
      return requestId;
    },
    sendToBroker,
    sendAllToBroker(broker, messages) {
      if (messages.length > 1000) halt(`cannot send ${messages.length} broker messages at once; the limit is 1000`);
      if (messages.some((message) => message.id === undefined)) halt(NEEDS_ID);
      return messages.map((message) => caught(() => void sendToBroker(broker, message)));
    },
    protocolOf: () => 'kafka',
    publish(message) {
      const { payload, headers, ...rest } = message;
      rejectInBatch('publish');
      const why = whyUnfilled('in a later call', headers, payload) ?? whyUnpublishable(message);
      if (why) halt(`cannot publish to topic "${message.topic}": ${why}`);
      effects.published.push({ ...rest, payload: decoded(payload), headers: Object.fromEntries(headers) });
    },
    save(bytes) {
      rejectInBatch('save a checkpoint');
      if (effects.published.length > 0) halt('cannot save a checkpoint: publish after the last save');
      const why = whyUnfilled('in a later call', bytes);
      if (why) halt(why);
      if (bytes.length > 64 << 10) halt(`cannot save a checkpoint: it has ${bytes.length} bytes; at most 65536 fit`);
      saves += 1;
      if (saves > 64) halt('cannot save a checkpoint: a call saves at most 64 times; return a retry to continue');
      const text = Buffer.from(bytes).toString('hex');
      if (text !== checkpoint) step += 1;
      checkpoint = text;
      effects.saved = decoded(bytes);
      call.checkpoint = call.sent.length;
    },
    saved() {
      rejectInBatch('read a checkpoint');
      if (step === 0 && given.saved !== undefined) {
        step = 1;
        checkpoint = Buffer.from(JSON.stringify(given.saved)).toString('hex');
      }
      return checkpoint === undefined ? undefined : Uint8Array.fromHex(checkpoint);
    },
  };
  const call: Call = { functions, effects, requestsInFlight: 0, sent: [], reports: [] };
  if (given.saved !== undefined) call.checkpoint = 0;
  return call;
}
