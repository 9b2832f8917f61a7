// The failures `retry` and `cancel`: creates them, recognizes them in what a handler threw or returned, and parses their delays.
import { warn } from '../host.ts';
import { withPlace } from '../places.ts';

/** A failure in the form that the host takes, as in wit/v1/plugin.wit. */
export type ContractFailure = { tag: 'cancel'; val: string } | { tag: 'retry'; val: { reason: string; afterMs?: number } };

/** Tells the host that the message was not delivered. */
export class Failure extends Error {
  declare readonly tag: ContractFailure['tag'];
  declare readonly val: ContractFailure['val'];

  constructor({ tag, val }: ContractFailure) {
    super(typeof val === 'string' ? val : val.reason);
    Object.assign(this, { name: tag, tag, val });
  }
}

/** The host keeps 8 KiB of a reason, and megabytes would end the call as a trap. */
const REASON_LENGTH_MAX = 8192;
/** A chain of causes can be circular. */
const CAUSES_MAX = 16;

export const DELAY_ADVICE = "write a time with a unit, such as '30s' or '5m'";
const DELAY_PART =
  /(\d+(?:\.\d+)?) ?(?:(ms|milliseconds?)|(s|secs?|seconds?)|(m|mins?|minutes?)|(h|hours?)|(d|days?))(?![a-z]) ?/g;
/** The units of DELAY_PART, in its order. */
const UNITS_MS = [1, 1000, 60_000, 3_600_000, 86_400_000];
/** Delays that were probably meant as seconds: half an hour, one or two hours, and a day. */
const USUAL_SECONDS = [1800, 3600, 7200, 86_400];

export function cancel(reason: unknown): Failure {
  return new Failure(cancelled(reason));
}

export function retry(reason: unknown, afterMs?: number): Failure {
  return new Failure(retried(reason, afterMs));
}

/** Converts an error of the contract's `http.send` to a retry. Other errors are mistakes, and are thrown again. */
export function noResponse(error: unknown): Failure {
  if (tagOf(error) === undefined) throw error;
  return retry(`no response: ${(error as Error).message}`);
}

/** Converts an error of the contract's `brokers.send` to a failure. Other errors are mistakes, and are thrown again. */
export function notSent(error: unknown): Failure {
  const tag = tagOf(error);
  if (tag === undefined) throw error;
  return (tag === 'refused' ? cancel : retry)((error as Error).message);
}

/** Returns the case of the contract's error that a native function threw. */
export function tagOf(error: unknown): unknown {
  return fieldsOf(fieldsOf(error)['payload'])['tag'];
}

/** Returns the failure that a value is, or that caused it. An error that wraps a failure keeps its own message. */
export function failureOf(value: unknown, depth = 0): ContractFailure | undefined {
  if (value === undefined || depth > CAUSES_MAX) return undefined;
  const { tag, val, cause } = fieldsOf(value);
  // A plain object in the form of `ContractFailure` counts too.
  if (tag === 'cancel') return cancelled(val);
  if (tag === 'retry') return retried(fieldsOf(val)['reason'], fieldsOf(val)['afterMs']);
  if (!(value instanceof Error)) return undefined;
  if (tagOf(value) !== undefined) return failureOf(tagOf(value) === 'refused' ? notSent(value) : noResponse(value));
  const wrapped = failureOf(cause, depth + 1);
  if (wrapped?.tag === 'retry') return retried(value, wrapped.val.afterMs);
  return wrapped && cancelled(value);
}

function cancelled(reason: unknown): ContractFailure {
  return { tag: 'cancel', val: textOf(reason) };
}

function retried(reason: unknown, afterMs: unknown): ContractFailure {
  return { tag: 'retry', val: { reason: textOf(reason), afterMs: delayOf(afterMs) } };
}

/**
 * Converts a handler's delay, which is a number of milliseconds or a string such as `1h 30m`. Returns nothing for other values.
 * `unit` is `named` if the option's name states the unit, as `delayMs` does. A small number then causes no warning.
 */
export function millisecondsOf(delay: unknown, unit: 'bare' | 'named' = 'bare'): number | undefined {
  if (typeof delay === 'string') {
    let ms = 0;
    const rest = delay.replace(DELAY_PART, (_, count, ...units) => {
      ms += count * (UNITS_MS[units.findIndex(Boolean)] as number);
      return '';
    });
    return delay && !rest ? Math.round(ms) : undefined;
  }
  if (typeof delay !== 'number' || isPointInTime(delay)) return undefined;
  // The warning leaves the number out, or the relay would log it again for each one.
  if (unit === 'bare' && ((delay > 0 && delay < 1000) || USUAL_SECONDS.includes(delay)))
    warn(
      withPlace(
        `the delay looks like seconds, but a number is milliseconds, and a retry ignores one below 1000: ${DELAY_ADVICE}`,
      ),
    );
  return delay;
}

/** As a delay, a time since the epoch would hold a message for decades. */
export function isPointInTime(delay: unknown): boolean {
  return typeof delay === 'number' && delay > 1e12 && delay < 4e12;
}

function delayOf(afterMs: unknown): number | undefined {
  const isDelay = typeof afterMs === 'number' && afterMs >= 0 && afterMs <= Number.MAX_SAFE_INTEGER;
  return isDelay ? Math.ceil(afterMs) : undefined;
}

/** Returns an error, followed by its causes. */
export function chainOf(error: unknown): unknown[] {
  const chain = new Set<unknown>();
  for (let next = error; next !== undefined && !chain.has(next) && chain.size <= CAUSES_MAX; next = fieldsOf(next)['cause'])
    chain.add(next);
  return [...chain];
}

/** Describes the chain of an error's causes, except those that its message already quotes. */
export function causesOf(error: Error): string {
  let text = '';
  for (const cause of chainOf(error).slice(1)) {
    const message = typeof cause === 'object' ? fieldsOf(cause)['message'] : cause;
    if (typeof message !== 'string' || `${error.message}${text}`.includes(message)) continue;
    text += `; caused by ${cause instanceof Error && !(cause instanceof Failure) ? `${cause.name}: ` : ''}${message}`;
  }
  return text;
}

/** `String`, except that it shows an object's content instead of "[object Object]". */
export function readable(value: unknown): string {
  const text = String(value);
  if (typeof value !== 'object' || !text.includes('[object Object]')) return text;
  try {
    return JSON.stringify(value) ?? text;
  } catch {
    // It is circular.
    return text;
  }
}

export function textOf(reason: unknown): string {
  const text = reason instanceof Error ? `${reason.name}: ${reason.message}${causesOf(reason)}` : readable(reason);
  return text.slice(0, REASON_LENGTH_MAX).toWellFormed();
}

function fieldsOf(value: unknown): Record<string, unknown> {
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
}
