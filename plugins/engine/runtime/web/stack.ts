// Makes `error.stack` start with the error and name the plugin's own files, as in Node.js. It is converted only when it is read.
import { framesOf, frameText } from '../places.ts';

interface CallSite {
  getFileName(): string | null;
  getLineNumber(): number;
  getColumnNumber(): number;
}

const errors = Error as unknown as {
  captureStackTrace(target: object, below?: unknown): void;
  prepareStackTrace?: (error: unknown, sites: CallSite[]) => unknown;
};

const native = Object.getOwnPropertyDescriptor(Error.prototype, 'stack');

/** Returns QuickJS's own trace, which has columns. */
export function nativeStack(error: object): unknown {
  return native?.get?.call(error);
}

function converted(error: object, stack: unknown): unknown {
  // A library's `prepareStackTrace` may have returned anything.
  if (typeof stack !== 'string' || !stack.startsWith('    at ')) return stack;
  return [Error.prototype.toString.call(error), ...framesOf(stack).map(frameText)].join('\n    at ');
}

export function defineStack(): void {
  Object.defineProperty(Error.prototype, 'stack', {
    get(this: object): unknown {
      return converted(this, nativeStack(this));
    },
  });
  const capture = errors.captureStackTrace;
  errors.captureStackTrace = function captureStackTrace(target, below): void {
    capture(target, below ?? captureStackTrace);
    const { stack } = target as Error;
    Reflect.defineProperty(target, 'stack', {
      get: () => converted(target, stack),
      set(this: object, value: unknown): void {
        Reflect.defineProperty(this, 'stack', { value, writable: true, configurable: true });
      },
    });
  };
}

/** Passes each later stack trace to `receive` when it is created, before any code can catch its error. */
export function interceptStacks(receive: (stack: string) => void): void {
  errors.prepareStackTrace = (_, sites) =>
    receive(
      sites
        .filter((site) => site.getFileName())
        .map((site) => `    at ${site.getFileName()}:${site.getLineNumber()}:${site.getColumnNumber()}`)
        .join('\n'),
    );
}
