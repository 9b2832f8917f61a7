// Requests through the contract's `http`, each with an idempotency key of its own.
import { idempotencyKey, traceparent } from 'outboxd:plugin/context@1.1.0';
import type { Response } from 'outboxd:plugin/http@1.1.0';
import { send } from 'outboxd:plugin/http@1.1.0';

/** The part of a call between two checkpoints. */
let step = { key: '', requests: 0 };

/** Counts anew: a message that comes again sends the same keys, also in an instance that is used again. */
export function beginCall(): void {
  step.requests = 0;
}

/** Sends one request. A header that the handler sets itself, in any case, replaces ours. */
export function exchange(method: string, url: string, headers: [string, string][], body: Uint8Array): Response {
  return send({ method, url, headers: traced(withDefault(headers, 'idempotency-key', nextKey())), body });
}

/** KEY, KEY-2, KEY-3. Each step counts anew, so that it sends the same keys in an attempt that skips the steps before it. */
function nextKey(): string {
  const key = idempotencyKey();
  if (key !== step.key) step = { key, requests: 0 };
  step.requests += 1;
  return step.requests === 1 ? key : `${key}-${step.requests}`;
}

/** Adds the trace context, if there is one. */
export function traced(headers: [string, string][]): [string, string][] {
  return withDefault(headers, 'traceparent', traceparent());
}

function withDefault(headers: [string, string][], name: string, value: string | undefined): [string, string][] {
  return !value || headers.some(([known]) => known.toLowerCase() === name) ? headers : [...headers, [name, value]];
}

/**
 * `Retry-After` in milliseconds: seconds, or an HTTP date. That counts from the answer's own `date`, so that a clock that is off does no
 * harm. Nothing if it asks for no wait that a clock can hold.
 */
export function retryAfterMs(headers: [string, string][], nowMs: number): number | undefined {
  const header = (name: string): string => headers.find(([known]) => known === name)?.[1].trim() ?? '';
  const value = header('retry-after');
  if (/^\d+$/.test(value)) return value.length < 7 ? Number(value) * 1000 : undefined;
  const wait = Date.parse(value) - (Date.parse(header('date')) || nowMs);
  return wait > 0 ? wait : undefined;
}
