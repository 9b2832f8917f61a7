// The module `outboxd`. Its documentation is in outboxd.d.ts, which handlers' editors read.
import type { Answer, Headers, Message } from 'outboxd';
import { host, requireMessage, requireRelay } from '../host.ts';
import { bytesOf, decode } from '../web/bytes.ts';
import { randomUUID } from '../web/crypto.ts';
import { cancel, noResponse, retry } from './failures.ts';
import { JSON_TYPE, pairsOf, publish, save, saved, sendAllToBroker, sendToBroker, stringify } from './messages.ts';
import { exchange, headerOf, idempotencyKey, retryAfterMs } from './requests.ts';
import { readSecret, secret, signJwt } from './secrets.ts';

function jsonOf(message: Message): unknown {
  try {
    return JSON.parse(decode(message.payload));
  } catch (error) {
    throw cancel(`the payload is in an unexpected format: ${error}`);
  }
}

function setting(name: string): string {
  requireRelay('setting()');
  const value = host.setting(String(name));
  if (value === undefined) throw retry(`the manifest has no "${name}" in [settings]`);
  return value;
}

function outboxName(): string | undefined {
  requireMessage('outboxName()');
  return host.outbox();
}

function log(text: unknown): void {
  host.log('info', '', String(text));
}

function get(url: string | URL, headers?: Headers): Answer {
  return request('GET', url, headers);
}

function post(url: string | URL, value: unknown, headers?: Headers): Answer {
  const pairs = headers === undefined ? [] : pairsOf(headers);
  if (headerOf(pairs, 'content-type') === undefined) pairs.unshift(['content-type', JSON_TYPE]);
  return send('POST', url, pairs, value instanceof Uint8Array ? value : (stringify('body', value) ?? ''));
}

function request(method: string, url: string | URL, headers?: Headers, body: string | Uint8Array = ''): Answer {
  return send(method, url, pairsOf(headers), body);
}

function send(method: string, url: string | URL, headers: [string, string][], body: string | Uint8Array): Answer {
  const content = typeof body === 'string' ? body : bytesOf(body);
  try {
    const response = exchange(method, String(url), headers, content);
    const pairs = host.unpackHeaders(response[1]);
    const answer = { status: response[0], headers: pairs, text: decode(response[2]), retryAfterMs: retryAfterMs(pairs) };
    const whyUnreadable = response[3];
    // The start of an error's text still explains its status.
    if (whyUnreadable === undefined || answer.status >= 300) return answer;
    return Object.defineProperty(answer, 'text', {
      get() {
        throw retry(whyUnreadable);
      },
    });
  } catch (error) {
    throw noResponse(error);
  }
}

export const outboxd: typeof import('outboxd') = {
  cancel,
  get,
  idempotencyKey,
  jsonOf,
  log,
  outboxName,
  post,
  publish,
  readSecret,
  request,
  retry,
  save,
  saved,
  secret,
  sendAllToBroker,
  sendToBroker,
  setting,
  signJwt,
  uuid: randomUUID,
};
