// The SDK's synchronous requests: `get`, `post` and `request`.
import type { Answer, Headers, HttpResponse } from 'outboxd';
import type { Exchanged, Pairs } from '../host.ts';
import { host, Refusal, state } from '../host.ts';
import { isCalledByOwnCode } from '../places.ts';
import { bytesOf, decode, isBufferSource } from '../web/bytes.ts';
import { noResponse, retry } from './failures.ts';
import { HEADERS } from './incoming.ts';
import { isEncoded, JSON_TYPE, pairsOf, stringify } from './messages.ts';
import { exchange, expectCheck, headerOf, noteNoResponse, retryAfterMs } from './requests.ts';

/** Types whose bodies can't be JSON. */
const FORM_OR_XML = /form-(data|urlencoded)|[/+]xml\b/i;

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
  if (isCalledByOwnCode()) throw new Refusal('a response has no `body` or `data`: use its `text` or json()');
}

export function get(url: string | URL, headers?: Headers): HttpResponse {
  return send('GET', url, pairsOf(headers), '');
}

export function post(url: string | URL, value: unknown, headers?: Headers): HttpResponse {
  const pairs = pairsOf(headers);
  const type = headerOf(pairs, 'content-type');
  if (type === undefined) pairs.unshift(['content-type', JSON_TYPE]);
  if (isBufferSource(value)) return send('POST', url, pairs, bytesOf(value));
  if (type !== undefined && value !== undefined && !/json/i.test(type) && (typeof value === 'string' || FORM_OR_XML.test(type)))
    throw new Refusal(`post sends JSON, not ${type}: encode the body, and use request('POST', url, headers, body)`);
  if (isEncoded(value)) throw new Refusal('the body is already JSON, and post would encode it again: leave out JSON.stringify');
  if (!headers && isEncoded(Object(value).body) && /^body,(headers,)?method$/.test(`${Object.keys(Object(value)).sort()}`))
    throw new Refusal('post takes the body, not the options of fetch: write post(url, value, headers)');
  return send('POST', url, pairs, stringify('body', value) ?? '');
}

export function request(method: string, url: string | URL, headers?: Headers, body?: string | Uint8Array): HttpResponse {
  if (typeof method !== 'string' || method.includes('/'))
    throw new Refusal('the method is missing: write request(method, url, headers, body)');
  const content = isBufferSource(body) ? bytesOf(body) : (body ?? '');
  if (typeof content !== 'string' && !isBufferSource(content))
    throw new Refusal('the body must be a string or bytes: convert an object with JSON.stringify');
  return send(method, url, pairsOf(headers), content);
}

function send(method: string, url: string | URL, headers: Pairs, body: string | Uint8Array): HttpResponse {
  let exchanged: Exchanged;
  try {
    exchanged = exchange(method, String(url), headers, body);
  } catch (error) {
    throw noteNoResponse(noResponse(error), String(url));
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
        state.unread?.delete(response);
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
