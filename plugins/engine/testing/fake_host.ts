// The host's side of one call: it returns what the test has given, and records what the handler does.
import { isUtf8 } from 'node:buffer';
import { createHmac } from 'node:crypto';
import timers from 'node:timers';
import type { Message } from 'outboxd';
import type { Delivery, Given, Verdict } from 'outboxd/testing';
import { endRequest } from '../runtime/event_loop.ts';
import type { Exchanged, Host, Pairs } from '../runtime/host.ts';
import { headerOf } from '../runtime/sdk/requests.ts';
import { Exit } from './natives.ts';

export interface Call {
  functions: Partial<Host>;
  effects: Omit<Delivery, keyof Verdict | 'outcomes'>;
  /** Why the host has ended the call, which a handler can't catch. */
  halt?: Exit;
  requestsInFlight: number;
}

const DEADLINE_MS = 30_000;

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

function contractError(tag: string): Error {
  return Object.assign(new Error(tag), { payload: { tag } });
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
  const reserved = new Map([
    ['outboxd:secrets', [...secrets.keys()].join('\n')],
    ['outboxd:kafka-options', ''],
  ]);
  const traceparent = given.messages ? undefined : headerOf(headers, 'traceparent');
  const counts = new Map<string, number>();
  let checkpoint: string | undefined;
  let step = 0;

  const stepKey = (): string => (step > 0 ? `${id}-s${step}` : id);

  function nextKey(kind: 'request' | 'send'): string {
    const count = (counts.get(kind + step) ?? 0) + 1;
    counts.set(kind + step, count);
    return count === 1 ? stepKey() : `${stepKey()}-${count}`;
  }

  function halt(why: string): never {
    call.halt ??= new Exit(why);
    throw call.halt;
  }

  function rejectInBatch(what: string): void {
    if (given.messages) halt(`cannot ${what} in a batch`);
  }

  function readSecret(name: string): string {
    const value = secrets.get(name);
    if (value === undefined) throw new Error(`the secret "${name}" is not granted: add it to the \`secrets\` of deliver`);
    return value;
  }

  const hmacSha256: Host['hmacSha256'] = (name, data) =>
    new Uint8Array(createHmac('sha256', readSecret(name)).update(data).digest());

  const sendRequest: Host['sendRequest'] = ({ method, url, headers, body }) => {
    const reply = given.replies?.[effects.requests.length] ?? { error: 'connect' };
    // A library may have escaped a placeholder's braces.
    const plain = url.replace(/%7B%7Bsecret(?::|%3A)(.+?)%7D%7D/g, '{{secret:$1}}');
    if (!/^(https?:\/\/|\{\{secret:)/i.test(plain))
      throw Object.assign(contractError('denied'), { message: `denied: "${url}" is not an HTTP URL` });
    effects.requests.push({ method, url: plain, headers: Object.fromEntries(lowercase(headers)), body: decoded(body) });
    if (reply.error) throw contractError(reply.error);
    return { status: reply.status ?? 200, headers: lowercase(Object.entries(reply.headers ?? {})), body: encoded(reply.body) };
  };

  function exchange(method: string, url: string, own: Pairs, body: Uint8Array | string, key = nextKey('request')): Exchanged {
    const defaults = Object.entries({ 'idempotency-key': key, ...(traceparent && { traceparent }) });
    const response = sendRequest({ method, url, headers: [...defaults, ...own], body: encoded(body) });
    return [response.status, JSON.stringify(response.headers), response.body, undefined];
  }

  const sendToBroker: Host['sendToBroker'] = (broker, { destination, key, id = nextKey('send'), headers, body }) => {
    const error = given.confirms?.[effects.sends.length]?.error;
    effects.sends.push({ broker, destination, key, id, headers: Object.fromEntries(headers), body: body ? decoded(body) : null });
    if (error) throw contractError(error);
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
    log(_, context, text) {
      if (context === 'outboxd:throttled') effects.throttled = true;
      else (context === 'outboxd:warning' ? effects.warnings : effects.logs).push(text);
    },
    readSecret,
    hmacSha256,
    ed25519: hmacSha256,
    sign: (name, _, data) => hmacSha256(name, data),
    sendRequest,
    exchange,
    nextKey: () => nextKey('request'),
    startRequest(method, url, headers, body, _, key) {
      const result = caught(() => exchange(method, url, headers as Pairs, body, key));
      const requestId = ++lastRequestId;
      call.requestsInFlight += 1;
      setImmediate(() => {
        call.requestsInFlight -= 1;
        endRequest(requestId, result);
      });
      return requestId;
    },
    sendToBroker,
    sendAllToBroker: (broker, messages) => messages.map((message) => caught(() => void sendToBroker(broker, message))),
    protocolOf: () => 'kafka',
    publish({ payload, headers, ...rest }) {
      rejectInBatch('publish');
      effects.published.push({ ...rest, payload: decoded(payload), headers: Object.fromEntries(headers) });
    },
    save(bytes) {
      rejectInBatch('save a checkpoint');
      if (effects.published.length > 0) halt('cannot save a checkpoint: publish after the last save');
      const text = Buffer.from(bytes).toString('hex');
      if (text !== checkpoint) step += 1;
      checkpoint = text;
      effects.saved = decoded(bytes);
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
  const call: Call = { functions, effects, requestsInFlight: 0 };
  return call;
}
