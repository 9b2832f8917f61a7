// What `fetch` and the SDK's requests share: sending through the host, noting their results for outcomes.ts, and idempotency keys.
import type { Message } from 'outboxd';
import type { Exchanged, PackedHeaders, Pairs } from '../host.ts';
import { host, Refusal, requireMessage, state, warn } from '../host.ts';
import { withPlace } from '../places.ts';
import { concat, encode, uuidOf } from '../web/bytes.ts';

/** The statuses below 500 that always mean failure. Others may mean that the work is done, as a 409 for a duplicate does. */
const FAILURE_STATUSES = [301, 307, 308, 401, 403, 408, 429];
/** What a missing field, an object and a template without backticks turn into. */
const MISSING_VALUES = ['/undefined', '=undefined', 'Bearer undefined', 'Bearer null', '[object', '${', '$%7B'];
const MISSING_VALUE_ADVICE = 'check the name of the field or the setting, and write a template in backticks';

export interface Outgoing {
  method: string;
  url: string;
  headers: Pairs | PackedHeaders;
  body: Uint8Array | string;
}

/** Sends one request with the default headers, and waits for it. A header that the handler sets replaces the default. */
export function exchange(method: string, url: string, headers: Pairs, body: Uint8Array | string): Exchanged {
  requireMessage('sending a request');
  warnOfMissingValue(url, headers);
  const noteEnd = noteStart(method);
  const response = host.exchange(method, url, headers, typeof body === 'string' ? body.toWellFormed() : body);
  noteEnd(response[0]);
  return response;
}

/** Like `exchange`, without waiting. Returns the request's ID. */
export function start({ method, url, headers, body }: Outgoing, timeoutMs: number | undefined): number {
  requireMessage('sending a request');
  warnOfMissingValue(url, headers);
  return host.startRequest(method, url, headers, typeof body === 'string' ? body.toWellFormed() : body, timeoutMs);
}

/** Such text may also be data, so the request is still sent. */
function warnOfMissingValue(url: string, headers: Pairs | PackedHeaders): void {
  // Searching for a string is much faster than for a pattern.
  const text = `${url} ${headers}`;
  const found = MISSING_VALUES.find((each) => text.includes(each));
  if (found) warn(withPlace(`a request's URL or header contains "${found}": ${MISSING_VALUE_ADVICE}`));
}

/** Notes the start of a request, or of a broker send, which has no method. Call the result with the status, if there is one. */
export function noteStart(method?: string): (status?: number) => void {
  if (!isWrite(method)) state.unread?.delete(state.unreadRead as object);
  const earlierRetry = state.pendingRetry;
  return (status = 200) => {
    state.hasWriteError ||= status >= 300 && isWrite(method);
    if (earlierRetry && state.pendingRetry === earlierRetry && status < 500 && !FAILURE_STATUSES.includes(status))
      state.pendingRetry = undefined;
  };
}

export function isWrite(method: string | undefined): boolean {
  return method !== 'GET' && method !== 'HEAD' && method !== 'OPTIONS';
}

/** Notes a response of 300 or more as unread, until the handler reads its status. */
export function expectCheck(response: object, status: number, method: string, url: string): void {
  state.unread ??= new Map();
  if (!isWrite(method)) {
    state.unread.delete(state.unreadRead as object);
    state.unreadRead = response;
  }
  state.unread.set(response, withHost(`HTTP ${status}`, 'from', url));
}

/** Notes the error of a request that got no response. If nothing awaited that request, it may have been optional. */
export function noteNoResponse<T>(error: T, url: string): T {
  state.reportable ??= new Map();
  state.reportable.set(error, `the handler ignored ${withHost('a failed request', 'to', url)}: await it, or catch its error`);
  return error;
}

/** Names only the host, since the rest of a URL may be confidential. */
export function withHost(text: string, preposition: string, url: string): string {
  const target = /^\w+:\/\/(?:[^/?#]*@)?([^/?#]+)/.exec(url)?.[1];
  return target && host.findPlaceholder(target) === undefined ? `${text} ${preposition} ${target}` : text;
}

/** A version 5 UUID of `name` in the namespace of the message's ID. Every SDK computes the same. */
export function idempotencyKey(name: string, message?: Message, list?: unknown): string {
  if (!/^(string|number|bigint)$/.test(typeof name) || name === '') {
    throw new Refusal('idempotencyKey needs a name for the operation, such as idempotencyKey("charge")');
  }
  // `names.map(idempotencyKey)` passes an index and the list.
  if (message !== undefined && typeof message !== 'object' && list === undefined && message !== state.messageId) {
    throw new Refusal(`the second argument of idempotencyKey is a message: put an ID into the name, as in "${name}-7"`);
  }
  const id = message?.id ?? requireMessage('idempotencyKey');
  if (!id) throw new Refusal(`in a batch, idempotencyKey needs the message: write idempotencyKey("${name}", message)`);
  const namespace = Uint8Array.fromHex(id.replaceAll('-', ''));
  return uuidOf(host.digest('SHA-1', concat([namespace, encode(`${name}`)])) as Uint8Array, 5);
}

/** Adds the trace context, if there is one. */
export function traced(headers: Pairs): Pairs {
  const parent = host.traceparent();
  return !parent || headerOf(headers, 'traceparent') !== undefined ? headers : [...headers, ['traceparent', parent]];
}

/** Returns the value of the first header with this name, which must be in lower case. */
export function headerOf(headers: Pairs, name: string): string | undefined {
  for (let at = 0; at < headers.length; at += 1) {
    const pair = headers[at] as [string, string];
    if (pair[0].length === name.length && pair[0].toLowerCase() === name) return pair[1];
  }
  return undefined;
}

/**
 * Returns `Retry-After` in milliseconds, or nothing if it asks for no usable delay. An HTTP date counts from the response's own `date`,
 * so a wrong clock does no harm.
 */
export function retryAfterMs(headers: Pairs): number | undefined {
  const value = headerOf(headers, 'retry-after')?.trim();
  if (!value) return undefined;
  if (/^\d+$/.test(value)) return value.length < 7 ? Number(value) * 1000 : undefined;
  const delay = Date.parse(value) - (Date.parse(headerOf(headers, 'date') ?? '') || Date.now());
  // `retry` would ignore a delay below 1000.
  return delay > 0 ? Math.max(delay, 1000) : undefined;
}
