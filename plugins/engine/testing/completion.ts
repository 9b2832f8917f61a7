// Runs a handler on the event loop of Node.js until all that it began has ended, as the engine does.
import timers from 'node:timers';
import type { Ending } from '../runtime/event_loop.ts';
import type { Call } from './fake_host.ts';
import { Exit } from './natives.ts';

type Timeout = NodeJS.Timeout & { _destroyed?: boolean };

const LATE_TIMERS_MAX = 1000;

/** A test may mock the timers later. */
const { setImmediate, setTimeout: realTimeout } = timers;

export async function complete(call: Call, start: () => unknown): Promise<Ending> {
  const errors: unknown[] = [];
  const rejections = new Map<unknown, unknown>();
  const timeouts = new Map<Timeout, { dueMs: number; run: () => void }>();
  const intervals: Timeout[] = [];
  const { setTimeout, setInterval } = globalThis;
  let skippedMs = 0;

  const detached = (callback: (...values: unknown[]) => void, values: unknown[]) => (): void => {
    try {
      callback(...values);
    } catch (error) {
      errors.push(error);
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
      const interval = setInterval(detached(callback, values), ms);
      intervals.push(interval);
      return interval;
    },
  };

  /** Finishes the requests, and fires the timeouts without waiting for them. */
  async function drain(): Promise<void> {
    for (let turnsLeft = timeouts.size + LATE_TIMERS_MAX; turnsLeft > 0; turnsLeft -= 1) {
      intervals.forEach(clearInterval);
      do await new Promise((resolve) => setImmediate(resolve));
      while (call.requestsInFlight > 0);
      const [next] = [...timeouts].filter(([each]) => !each._destroyed && each.hasRef()).sort((a, b) => a[1].dueMs - b[1].dueMs);
      if (!next) return;
      clearTimeout(next[0]);
      skippedMs = Math.max(skippedMs, next[1].dueMs - performance.now());
      next[1].run();
    }
    throw new Exit('timers keep starting new timers after handle has returned: clear them, or call unref()');
  }

  // The test runner's listeners would fail the test instead of the attempt.
  const listeners = process.listeners('unhandledRejection');
  const onHandled = (promise: unknown): void => void rejections.delete(promise);
  process.removeAllListeners('unhandledRejection').on('unhandledRejection', (error, promise) => rejections.set(promise, error));
  process.on('rejectionHandled', onHandled);
  if (setTimeout === realTimeout) Object.assign(globalThis, tracking);
  try {
    const ending = await Promise.resolve()
      .then(start)
      .then(
        (returned) => ({ returned }),
        (error) => ({ error }),
      );
    await drain();
    errors.push(...rejections.values());
    return errors.length === 0 || 'error' in ending ? ending : { error: errors[0] };
  } finally {
    for (const timeout of timeouts.keys()) clearTimeout(timeout);
    Object.assign(globalThis, { setTimeout, setInterval });
    process.removeAllListeners('unhandledRejection').off('rejectionHandled', onHandled);
    for (const listener of listeners) process.on('unhandledRejection', listener);
  }
}
