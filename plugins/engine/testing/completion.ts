// Runs a handler on the event loop of Node.js until all that it began has ended, as the engine does.
import timers from 'node:timers';
import type { Ending } from '../runtime/event_loop.ts';
import { noteIntervalError } from '../runtime/event_loop.ts';
import { refuse } from '../runtime/host.ts';
import type { Call } from './fake_host.ts';

type Timeout = NodeJS.Timeout & { _destroyed?: boolean };

const LATE_TIMERS_MAX = 1000;

/** A test may mock the timers later. */
const { setImmediate, setTimeout: realTimeout } = timers;

export async function complete(call: Call, start: () => unknown): Promise<Ending> {
  /** By the rejected promise or the callback that threw. */
  const unhandled = new Map<unknown, unknown>();
  const timeouts = new Map<Timeout, { dueMs: number; run: () => void }>();
  const intervals = new Map<Timeout, () => void>();
  const { setTimeout, setInterval } = globalThis;
  let skippedMs = 0;
  let hasReturned = false;

  const detached = (callback: (...values: unknown[]) => void, values: unknown[]) => (): void => {
    try {
      callback(...values);
    } catch (error) {
      unhandled.set(callback, error);
    }
  };
  const tracking = {
    setTimeout(callback: () => void, ms = 0, ...values: unknown[]): Timeout {
      const run = detached(callback, values);
      const timeout = setTimeout(run, ms);
      timeouts.set(timeout, { dueMs: performance.now() + skippedMs + Number(ms), run });
      return timeout;
    },
    setInterval(callback: () => void, ms = 0, ...values: unknown[]): Timeout {
      const run = detached(callback, values);
      const interval = setInterval(() => hasReturned || run(), ms);
      intervals.set(interval, run);
      return interval;
    },
  };

  /** Finishes the requests, and fires the timeouts without waiting for them. */
  async function drain(): Promise<void> {
    for (let turnsLeft = timeouts.size + LATE_TIMERS_MAX; turnsLeft > 0; turnsLeft -= 1) {
      do await new Promise((resolve) => setImmediate(resolve));
      while (call.requestsInFlight > 0);
      const [next] = [...timeouts].filter(([each]) => !each._destroyed && each.hasRef()).sort((a, b) => a[1].dueMs - b[1].dueMs);
      if (!next) return;
      clearTimeout(next[0]);
      skippedMs = Math.max(skippedMs, next[1].dueMs - performance.now());
      next[1].run();
    }
    refuse('timers keep starting new timers after handle has returned: clear them, or call unref()');
  }

  // The test runner's listeners would fail the test instead of the attempt.
  const listeners = process.listeners('unhandledRejection');
  const onHandled = (promise: unknown): void => void unhandled.delete(promise);
  process.removeAllListeners('unhandledRejection').on('unhandledRejection', (error, promise) => unhandled.set(promise, error));
  process.on('rejectionHandled', onHandled);
  if (setTimeout === realTimeout) Object.assign(globalThis, tracking);
  try {
    const ending = await Promise.resolve()
      .then(start)
      .then(
        (returned) => ({ returned }),
        (error) => ({ error }),
      );
    hasReturned = true;
    await drain();
    if ('error' in ending) return ending;
    const earlier = unhandled.size;
    for (const [interval, run] of [...intervals]) {
      if (!interval._destroyed) run();
      await drain();
    }
    unhandled.values().drop(earlier).forEach(noteIntervalError);
    return { ...ending, unhandled: [...unhandled.values()] };
  } finally {
    for (const timer of [...timeouts.keys(), ...intervals.keys()]) clearTimeout(timer);
    Object.assign(globalThis, { setTimeout, setInterval });
    process.removeAllListeners('unhandledRejection').off('rejectionHandled', onHandled);
    for (const listener of listeners) process.on('unhandledRejection', listener);
  }
}
