// What `fetch` and the SDK's requests share: sending through the host, recording failures for outcomes.ts, and idempotency keys.
import type { Message } from 'outboxd';
import type { Exchanged, PackedHeaders, Pairs } from '../host.ts';
import { host, requireMessage, state } from '../host.ts';
import { concat, encode, uuidOf } from '../web/bytes.ts';
import { checkForArtifacts } from './environment.ts';

/** The statuses below 500 that always mean failure. Others may mean that the work is done, as a 409 for a duplicate does. */
const FAILURE_STATUSES = [301, 307, 308, 401, 403, 408, 429];

export interface Outgoing {
  method: string;
  url: string;
  headers: Pairs | PackedHeaders;
  body: Uint8Array | string;
}

/** Sends one request with the default headers, and waits for it. A header that the handler sets replaces the default. */
export function exchange(method: string, url: string, headers: Pairs, body: Uint8Array | string): Exchanged {
  requireMessage('sending a request');
  checkForArtifacts(url, headers, body);
  const noteEnd = noteStart(method);
  const response = host.exchange(method, url, headers, typeof body === 'string' ? body.toWellFormed() : body);
  noteEnd(response[0]);
  return response;
}

/** Like `exchange`, without waiting. Returns the request's ID. */
export function start({ method, url, headers, body }: Outgoing, timeoutMs: number | undefined): number {
  requireMessage('sending a request');
  checkForArtifacts(url, headers, body);
  return host.startRequest(method, url, headers, typeof body === 'string' ? body.toWellFormed() : body, timeoutMs);
}

/**
 * Records the start of a request, a broker send or a follow-up. It counts as failed until the returned
 * function is called with its status. From this, outcomes.ts tells whether the handler recovered from its failures.
 */
export function noteStart(method?: string): (status?: number) => void {
  state.hasWritten ||= isWrite(method);
  const earlierFailures = state.failures?.length ?? 0;
  return (status = 200) => {
    if (status >= 500 || (status >= 300 && FAILURE_STATUSES.includes(status))) return;
    state.failuresHandled = Math.max(state.failuresHandled, earlierFailures);
  };
}

/** A send or a follow-up has no method. */
export function isWrite(method: string | undefined): boolean {
  return method !== 'GET' && method !== 'HEAD' && method !== 'OPTIONS';
}

/** Records an error response as unchecked, until the handler reads its status. */
export function expectCheck(response: object, status: number, method: string, url: string): void {
  state.unchecked ??= new Map();
  state.unchecked.set(response, { result: resultText(status, url), isWrite: isWrite(method) });
}

/** Describes a request's result for an error. It names only the host, since the rest of a URL may be confidential. */
function resultText(status: number, url: string): string {
  const target = host.parseUrl(url, undefined)?.host;
  const result = `HTTP ${status}`;
  return target && host.findPlaceholder(target) === undefined ? `${result} from ${target}` : result;
}

/** A version 5 UUID of `name` in the namespace of the message's ID. Every SDK computes the same. */
export function idempotencyKey(name: string, message?: Message, list?: unknown): string {
  if (typeof name !== 'string' || name === '') {
    throw new TypeError('idempotencyKey needs a name for the operation, such as idempotencyKey("charge")');
  }
  // `names.map(idempotencyKey)` passes an index and the list.
  if (message !== undefined && typeof message !== 'object' && list === undefined && message !== state.messageId) {
    throw new TypeError(`the second argument of idempotencyKey is a message: put an ID into the name, as in "${name}-7"`);
  }
  const id = message?.id ?? requireMessage('idempotencyKey');
  if (!id) throw new TypeError(`in a batch, idempotencyKey needs the message: write idempotencyKey("${name}", message)`);
  const namespace = Uint8Array.fromHex(id.replaceAll('-', ''));
  return uuidOf(host.digest('SHA-1', concat([namespace, encode(name)])) as Uint8Array, 5);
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
  // `retry` would warn that a delay below 1000 looks like seconds.
  return delay > 0 ? Math.max(delay, 1000) : undefined;
}
