// The SDK's synchronous requests: `get`, `post` and `request`.
import type { Answer, Headers, HttpResponse } from 'outboxd';
import type { Exchanged, Pairs } from '../host.ts';
import { host, state } from '../host.ts';
import { isCalledByOwnCode } from '../places.ts';
import { bytesOf, decode, isBufferSource } from '../web/bytes.ts';
import { isInMessage } from './environment.ts';
import { noResponse, retry } from './failures.ts';
import { HEADERS } from './incoming.ts';
import { isEncoded, JSON_TYPE, pairsOf, stringify } from './messages.ts';
import { exchange, expectCheck, headerOf, retryAfterMs } from './requests.ts';

/** Options of other HTTP clients, which would be sent as headers. */
const OPTIONS = ['contentType', 'idempotencyKey', 'method', 'retries', 'timeoutMs'];
const USUAL_HEADER = /^(authorization|content-type|idempotency-key)$/i;
const HEADER_VALUE = /Bearer |Basic |application\//;

/** The prototype of a response. Members that users know from `fetch`, node:http and axios either work or explain the fix. */
const RESPONSE = Object.create(Object.prototype, {
  ok: computed(({ status }) => status >= 200 && status < 300),
  statusCode: computed(({ status }) => status),
  json: computed((response) => () => {
    const { text } = response;
    try {
      return JSON.parse(text);
    } catch (error) {
      throw retry(`the response is not JSON: ${error}: ${text}`);
    }
  }),
  body: computed(rejectBody),
  data: computed(rejectBody),
});
// A handler can still assign to these names.
for (const name of Object.getOwnPropertyNames(RESPONSE)) {
  Object.defineProperty(RESPONSE, name, {
    set(this: object, value: unknown): void {
      Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
    },
  });
}

function computed(read: (response: Answer) => unknown): PropertyDescriptor {
  return {
    configurable: true,
    get(this: Answer): unknown {
      return read(this);
    },
  };
}

function rejectBody(): undefined {
  if (isCalledByOwnCode()) throw new TypeError('a response has no `body` or `data`: use its `text` or json()');
}

export function get(url: string | URL, headers?: Headers): HttpResponse {
  return send('GET', url, headersOf(headers), '');
}

export function post(url: string | URL, value: unknown, headers?: Headers): HttpResponse {
  const pairs = headersOf(headers);
  const type = headerOf(pairs, 'content-type');
  if (type === undefined) pairs.unshift(['content-type', JSON_TYPE]);
  if (value instanceof Uint8Array) return send('POST', url, pairs, value);
  if (
    type !== undefined &&
    value !== undefined &&
    !type.includes('json') &&
    (typeof value === 'string' || /form|xml/i.test(type))
  ) {
    throw new TypeError(`post sends JSON, not ${type}: encode the body, and use request('POST', url, headers, body)`);
  }
  if (typeof value === 'string' && isEncoded(value))
    throw new TypeError('the body is already JSON, and post would encode it again: leave out JSON.stringify');
  if (typeof value === 'object' && value !== null) {
    if (!headers && 'body' in value && isFetchOptions(value) && !isInMessage('"body"'))
      throw new TypeError('post takes the body, not the options of fetch: write post(url, value, headers)');
    if (headers && isHeaders(value))
      throw new TypeError('the body of post looks like its headers: write post(url, value, headers)');
  }
  return send('POST', url, pairs, stringify('body', value) ?? '');
}

function isHeaders(value: object): boolean {
  const names = Array.isArray(value) ? [] : Object.keys(value);
  // An `authorization` may be a payment's.
  return names.length > 0 && names.every((name) => USUAL_HEADER.test(name)) && HEADER_VALUE.test(`${Object.values(value)}`);
}

function isFetchOptions(value: { body: unknown }): boolean {
  const names = Object.keys(value);
  return names.every((name) => ['method', 'headers', 'body'].includes(name)) && (names.length > 1 || isEncoded(value.body));
}

export function request(method: string, url: string | URL, headers?: Headers, body: string | Uint8Array = ''): HttpResponse {
  if (typeof method !== 'string' || method.includes('/'))
    throw new TypeError('the method is missing: write request(method, url, headers, body)');
  if (typeof body !== 'string' && !isBufferSource(body))
    throw new TypeError('the body must be a string or bytes: convert an object with JSON.stringify');
  return send(method, url, headersOf(headers), typeof body === 'string' ? body : bytesOf(body));
}

function headersOf(headers: Headers | undefined): Pairs {
  if (headers === undefined) return [];
  const pairs = pairsOf(headers);
  if (!Array.isArray(headers) && (typeof headers['timeout'] === 'number' || 'body' in headers)) {
    throw new TypeError('get, post and request have no options: pass the headers themselves, or use fetch');
  }
  // A handler may forward the headers of its message.
  const option = pairs.find((pair) => OPTIONS.includes(pair[0]) && !isInMessage(`${pair}`))?.[0];
  if (option) throw new TypeError(`"${option}" is not an option: use fetch, or capitalize it if it is a header's name`);
  return pairs;
}

function send(method: string, url: string | URL, headers: Pairs, body: string | Uint8Array): HttpResponse {
  let exchanged: Exchanged;
  try {
    exchanged = exchange(method, String(url), headers, body);
  } catch (error) {
    throw noResponse(error);
  }
  let status = exchanged[0];
  const pairs = host.unpackHeaders(exchanged[1]);
  const response = { __proto__: RESPONSE, status, headers: pairs, text: decode(exchanged[2]), retryAfterMs: retryAfterMs(pairs) };
  Object.setPrototypeOf(pairs, HEADERS);
  state.hasAnswer = true;
  const whyUnreadable = exchanged[3];
  if (status >= 300) {
    expectCheck(response, status, method, String(url));
    Object.defineProperty(response, 'status', {
      get(): number {
        state.unchecked?.delete(response);
        return status;
      },
      set(value: number): void {
        status = value;
      },
    });
  } else if (whyUnreadable !== undefined) {
    // Only for a success, since the start of an error's text still explains its status.
    Object.defineProperty(response, 'text', {
      get(): never {
        throw retry(whyUnreadable);
      },
    });
  }
  return response as unknown as HttpResponse;
}
