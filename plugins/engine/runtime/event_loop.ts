// The event loop. It tracks timers, requests in flight and unhandled errors. QuickJS keeps the queue of promise jobs.
import type { Exchanged } from './host.ts';
import { host, refuse, state } from './host.ts';
import { textOf } from './sdk/failures.ts';

/** How a function ended, after its promise has settled. `unhandled` has the errors that nothing awaited. */
export type Ending = { returned: unknown; unhandled: unknown[] } | { error: unknown };

interface Timer {
  id: number;
  dueMs: number;
  run: () => void;
  repeats: boolean;
  /** False after `unref()`. The timer then fires only while the handler is running, unless it repeats. */
  hasRef: boolean;
  isCleared: boolean;
  delayMs: number;
}

/** How many timers may start after the handler has returned. */
const LATE_TIMERS_MAX = 1000;
/** The longest delay in Node.js and browsers. It keeps the clock finite when a timer fires early. */
const DELAY_MS_MAX = 2 ** 31 - 1;

const timers = new Map<number, Timer>();
let lastTimerId = 0;
/** The callbacks of the requests in flight, by ID. */
const requests = new Map<number, (result: Exchanged | Error) => void>();
/** Unhandled errors, keyed by the rejected promise or the callback that threw. */
const unhandled = new Map<unknown, unknown>();

let clockOriginMs: number | undefined;
let clockStoppedAtMs = 0;

/** Milliseconds since the first reading. */
export function now(): number {
  const ms = host.monotonicMs();
  clockOriginMs ??= ms - clockStoppedAtMs;
  return ms - clockOriginMs;
}

/** Moves the clock forward instead of waiting, so that timers started from now on keep their order among the others. */
function skipTo(ms: number): void {
  const skippedMs = Math.max(ms - now(), 0);
  clockOriginMs = (clockOriginMs as number) - skippedMs;
}

/** Stops the clock until its next reading, which after a snapshot happens in another process. */
export function stopClock(): void {
  clockStoppedAtMs = now();
  clockOriginMs = undefined;
}

/** What `setTimeout` returns. As in Node.js, it converts to a number, and libraries `unref` timers that need not fire. */
class Timeout {
  readonly #timer: Timer;

  constructor(timer: Timer) {
    this.#timer = timer;
  }

  ref(): this {
    this.#timer.hasRef = true;
    return this;
  }

  unref(): this {
    this.#timer.hasRef = false;
    return this;
  }

  hasRef(): boolean {
    return this.#timer.hasRef;
  }

  /** Restarts the delay, even if the timer has fired. */
  refresh(): this {
    if (!this.#timer.isCleared) schedule(this.#timer);
    return this;
  }

  close(): this {
    clear(this.#timer);
    return this;
  }

  [Symbol.toPrimitive](): number {
    return this.#timer.id;
  }
}

export function startTimer(run: () => void, delay: unknown, kind: 'once' | 'interval' | 'background'): Timeout {
  const repeats = kind === 'interval';
  const delayMs = Math.min(Math.max(Number(delay) || 0, repeats ? 1 : 0), DELAY_MS_MAX);
  lastTimerId += 1;
  const timer = {
    id: lastTimerId,
    dueMs: 0,
    run,
    repeats,
    hasRef: kind !== 'background',
    isCleared: false,
    delayMs,
  };
  schedule(timer);
  return new Timeout(timer);
}

export function stopTimer(id?: unknown): void {
  const timer = timers.get(Number(id));
  if (timer) clear(timer);
  else if (id instanceof Timeout) id.close();
}

function schedule(timer: Timer): void {
  timer.dueMs = now() + timer.delayMs;
  timers.set(timer.id, timer);
}

function clear(timer: Timer): void {
  timer.isCleared = true;
  timers.delete(timer.id);
}

export function awaitRequest(id: number, callback: (result: Exchanged | Error) => void): void {
  requests.set(id, callback);
}

export function endRequest(id: number, result: Exchanged | Error): void {
  const callback = requests.get(id);
  requests.delete(id);
  callback?.(result);
}

export function abortRequest(id: number): void {
  if (requests.delete(id)) host.abortRequest(id);
}

export function trackRejection(promise: unknown, reason: unknown, isHandled: boolean): void {
  if (isHandled) unhandled.delete(promise);
  else unhandled.set(promise, reason);
}

/** Runs a callback that has no caller to catch its error. If it throws, that becomes the message's error. */
export function runDetached(callback: () => void): void {
  try {
    callback();
  } catch (error) {
    unhandled.set(callback, error);
  }
}

/** Calls `start`, and runs jobs and timers until its result settles. Returns nothing if it never can. */
export function settle(start: () => unknown): Ending | undefined {
  let ending: Ending | undefined;
  try {
    const result = start() as PromiseLike<unknown> | undefined;
    if (typeof result?.then === 'function') {
      Promise.resolve(result).then(
        (returned) => (ending = { returned, unhandled: [] }),
        (error) => (ending = { error }),
      );
    } else ending = { returned: result, unhandled: [] };
  } catch (error) {
    ending = { error };
  }
  host.runJobs();
  while (!ending && timers.size + requests.size > 0) runNextEvent(nextTimer('any'));
  return ending;
}

/** Waits for a response or the timer, whichever comes first, and runs its callback. */
function runNextEvent(timer: Timer | undefined): void {
  const delayMs = timer && Math.max(timer.dueMs - now(), 0);
  if (requests.size > 0) {
    const finished = host.waitForRequest(delayMs);
    if (finished) {
      endRequest(finished[0], finished[1]);
      host.runJobs();
      return;
    }
  } else if (delayMs) host.sleep(delayMs);
  if (timer) fire(timer);
}

/** Calls a handler, and then finishes the work that it has left. */
export function complete(start: () => unknown): Ending | undefined {
  const ending = settle(start);
  runRemainingEvents();
  // Analytics clients send their buffer from an interval. It stays, since a later call of this instance may use the same client.
  if (timers.size > 0 && ending && 'returned' in ending) {
    const earlier = unhandled.size;
    for (const interval of [...timers.values()]) {
      if (!interval.isCleared) fire(interval);
      runRemainingEvents();
    }
    for (const error of unhandled.values().drop(earlier)) noteIntervalError(error);
  }
  return withUnhandled(ending);
}

/** The handler didn't wait for the interval, so its work may be optional. */
export function noteIntervalError(error: unknown): void {
  state.reportable ??= new Map();
  if (!state.reportable.has(error))
    state.reportable.set(error, `an interval failed after handle had returned: ${textOf(error).slice(0, 200)}`);
}

/**
 * Finishes the remaining requests, and fires timeouts without waiting for them. So a timeout that is no longer needed delays no
 * message, and work behind a forgotten `await` is not lost.
 */
function runRemainingEvents(): void {
  for (let eventsLeft = timers.size + requests.size + LATE_TIMERS_MAX; timers.size + requests.size > 0; eventsLeft -= 1) {
    if (eventsLeft === 0) refuse('timers keep starting new timers after handle has returned: clear them, or call unref()');
    const timer = nextTimer('timeout');
    // A timeout without a ref may still have to abort a request.
    if (requests.size > 0) runNextEvent(timer);
    else if (!timer) return;
    else if (!timer.hasRef) {
      timers.delete(timer.id);
      eventsLeft += 1;
    } else {
      skipTo(timer.dueMs);
      fire(timer);
    }
  }
}

/** Adds the errors that nothing awaited. One of them may be why the function has not ended. */
export function withUnhandled(ending: Ending | undefined): Ending | undefined {
  if (unhandled.size === 0) return ending;
  const errors = [...unhandled.values()];
  unhandled.clear();
  if (!ending) return { error: errors[0] };
  return 'error' in ending ? ending : { ...ending, unhandled: errors };
}

/** Of two timers that are due at the same time, returns the older. */
function nextTimer(kind: 'any' | 'timeout'): Timer | undefined {
  let next: Timer | undefined;
  if (timers.size === 0) return undefined;
  for (const timer of timers.values())
    if ((kind === 'any' || !timer.repeats) && (!next || timer.dueMs < next.dueMs)) next = timer;
  return next;
}

function fire(timer: Timer): void {
  if (timer.repeats) schedule(timer);
  else timers.delete(timer.id);
  runDetached(timer.run);
  host.runJobs();
}
