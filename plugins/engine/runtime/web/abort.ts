// AbortController and AbortSignal.
import { now, startTimer } from '../event_loop.ts';
import { Event, EventTarget } from './events.ts';

/** When a signal times out. `fetch` passes this to the host, which can then still return a status whose body is late. */
interface Deadline {
  dueMs: number;
  expire(): void;
}

export const deadlines = new WeakMap<object, Deadline>();

/** Aborts a signal. The class assigns it, so that it can reach private fields without being a public method. */
let abort: (signal: AbortSignal, reason: unknown) => void;

export class AbortSignal extends EventTarget {
  onabort: ((event: Event) => void) | null = null;
  #reason: unknown;

  static {
    abort = (signal, reason = new DOMException('This operation was aborted', 'AbortError')) => {
      if (signal.aborted) return;
      signal.#reason = reason;
      signal.addEventListener('abort', signal.onabort, { once: true });
      signal.dispatchEvent(new Event('abort'));
    };
  }

  static abort(reason?: unknown): AbortSignal {
    const signal = new AbortSignal();
    abort(signal, reason);
    return signal;
  }

  static timeout(ms: number): AbortSignal {
    if (!(ms >= 0)) throw new TypeError(`the timeout is ${ms}: give a number of milliseconds`);
    const signal = new AbortSignal();
    const expire = (): void => abort(signal, new DOMException('The operation was aborted due to timeout', 'TimeoutError'));
    deadlines.set(signal, { dueMs: now() + Number(ms), expire });
    startTimer(expire, ms, 'background');
    return signal;
  }

  static any(sources: Iterable<AbortSignal>): AbortSignal {
    const signal = new AbortSignal();
    for (const source of sources) {
      if (source.aborted) return AbortSignal.abort(source.reason);
      source.addEventListener('abort', () => abort(signal, source.reason));
      const deadline = deadlines.get(source);
      if (deadline && deadline.dueMs < (deadlines.get(signal)?.dueMs ?? Infinity)) deadlines.set(signal, deadline);
    }
    return signal;
  }

  get aborted(): boolean {
    return this.#reason !== undefined;
  }

  get reason(): unknown {
    return this.#reason;
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.#reason;
  }
}

export class AbortController {
  readonly signal = new AbortSignal();

  abort(reason?: unknown): void {
    abort(this.signal, reason);
  }
}
