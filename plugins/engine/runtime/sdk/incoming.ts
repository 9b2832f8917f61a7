// Prepares the message that a handler receives.
//
// Users try properties that they know from other queues, such as `message.body`. Prototypes on the message, its payload and its
// headers make such a property work, or throw an error that says what to write instead.
import type { Message } from 'outboxd';
import type { Pairs } from '../host.ts';
import { Refusal } from '../host.ts';
import { isCalledByOwnCode } from '../places.ts';
import { decode } from '../web/bytes.ts';
import { cancel } from './failures.ts';
import { CONTENT_TYPE_HEADER, JSON_TYPE } from './messages.ts';
import { headerOf } from './requests.ts';

/** Properties that a message lacks, and what to use instead. Reading one throws. */
const ADVICE: [RegExp, string][] = [
  [/^(body|Body|content|data|json|text|value)$/, 'use jsonOf(message)'],
  [/^(attempts|attemptsMade|retries|retryCount)$/, 'use message.attempt'],
  [/^(createdAt|created_at|timestamp)$/, 'use message.createdAtMs'],
  [/^(messageId|MessageId)$/, 'use message.id'],
  [/^(retry|nack)$/, 'throw retry(reason)'],
  [/^ack$/, 'return from handle'],
  [/^(event|eventType|subject|type)$/, 'use message.topic'],
  [/^(config|env|secrets|settings)$/, 'use setting(name) or secret(name)'],
];

/**
 * Returns a prototype that extends `base`, and calls `missing` for any unknown property. It has copies of the known properties,
 * so reading those bypasses the proxy.
 */
function withFallback<T>(base: object, missing: (self: T, name: string) => unknown): object {
  const fallback = new Proxy(Object.create(base), {
    get: (_, name, self) => (typeof name === 'symbol' || name in base ? Reflect.get(base, name, self) : missing(self, name)),
  });
  const inherited = Object.getOwnPropertyDescriptors(Object.getPrototypeOf(base) ?? {});
  return Object.create(fallback, { ...inherited, ...Object.getOwnPropertyDescriptors(base) });
}

/** Returns advice if `name` is a field of the JSON payload. */
function adviceForField(payload: Uint8Array, name: string): string | undefined {
  try {
    const text = decode(payload);
    return name !== 'then' && text.includes(`"${name}"`) && Object.hasOwn(JSON.parse(text), name)
      ? `use jsonOf(message).${name}`
      : undefined;
  } catch {
    return undefined;
  }
}

const MESSAGE = withFallback(Object.prototype, (message: Message, name) => {
  if (name === 'payload') return;
  const advice = adviceForField(message.payload, name) ?? ADVICE.find(([names]) => names.test(name))?.[1];
  if (advice && isCalledByOwnCode()) throw new Refusal(`a message has no "${name}": ${advice}`);
});

const PAYLOAD = withFallback(Uint8Array.prototype, (payload: Uint8Array, name) => {
  const advice = adviceForField(payload, name);
  if (advice && isCalledByOwnCode()) throw new Refusal(`message.payload is bytes: ${advice}`);
});

Object.defineProperties(PAYLOAD, {
  // Decodes the bytes as a Buffer does, so that JSON.parse accepts the payload.
  toString: {
    value(this: Uint8Array, encoding = 'utf8'): string {
      if (/^utf-?8$/i.test(encoding)) return decode(this);
      throw new Refusal('message.payload is no Buffer: use its toBase64() or toHex()');
    },
  },
  toJSON: {
    value(this: Uint8Array): unknown {
      return parsePayload(this);
    },
  },
});

/** Pairs that can also be read as `headers.name` and `headers.get(name)`. */
export const HEADERS = withFallback(Array.prototype, (pairs: Pairs, name) => {
  if (name !== 'get' && name !== 'has') return headerOf(pairs, name.toLowerCase());
  // A library would take an array with `get` for the class Headers.
  if (!isCalledByOwnCode()) return undefined;
  const get = (wanted: string): string | null => headerOf(pairs, wanted.toLowerCase()) ?? null;
  return name === 'get' ? get : (wanted: string) => get(wanted) !== null;
});

const { setPrototypeOf } = Object;

/** Adds `contentType` and the prototypes above to a message from the host. */
export function completeMessage(message: Message): void {
  const contentType = message.headers.length > 0 ? headerOf(message.headers, CONTENT_TYPE_HEADER) : undefined;
  message.contentType = contentType ?? JSON_TYPE;
  if (contentType === undefined) setPrototypeOf(message.payload, PAYLOAD);
  setPrototypeOf(message.headers, HEADERS);
  setPrototypeOf(message, MESSAGE);
}

export function jsonOf(message: Message): unknown {
  // A cancel would dead-letter every message for the handler's mistake.
  if (typeof message?.payload !== 'object')
    throw new Refusal('jsonOf takes the message: write jsonOf(message), or response.json()');
  return parsePayload(message.payload);
}

function parsePayload(payload: Uint8Array): unknown {
  try {
    return JSON.parse(decode(payload));
  } catch (error) {
    throw cancel(`the payload is in an unexpected format: ${error}`);
  }
}
