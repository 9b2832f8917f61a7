// Installs the globals that edge runtimes have and QuickJS lacks. A polyfill may replace any of them.
import { now, runDetached, startTimer, stopTimer } from '../event_loop.ts';
import { host, state } from '../host.ts';
import { createEnvironment } from '../sdk/environment.ts';
import { AbortController, AbortSignal } from './abort.ts';
import { Blob, File } from './blob.ts';
import { structuredClone } from './clone.ts';
import { console } from './console.ts';
import { CryptoKey, crypto } from './crypto.ts';
import { correctDateParsing } from './date.ts';
import { CustomEvent, Event, EventTarget } from './events.ts';
import { fetch, Request, Response } from './fetch.ts';
import { FormData } from './form_data.ts';
import { Headers } from './headers.ts';
import { keepLongNumbers } from './json.ts';
import { defineLocaleMethods } from './locale.ts';
import { defineStack } from './stack.ts';
import { TextDecoder, TextEncoder } from './text.ts';
import { URL, URLSearchParams } from './url.ts';

type Callback = (...values: unknown[]) => void;

/** Libraries fill QuickJS's default of 10 frames before a trace reaches the handler. */
const STACK_FRAMES_MAX = 25;

const classes = {
  AbortController,
  AbortSignal,
  Blob,
  CryptoKey,
  CustomEvent,
  Event,
  EventTarget,
  File,
  FormData,
  Headers,
  Request,
  Response,
  TextDecoder,
  TextEncoder,
  URL,
  URLSearchParams,
};

const values = {
  clearInterval: stopTimer,
  clearTimeout: stopTimer,
  console,
  crypto,
  fetch,
  navigator: { userAgent: 'outboxd' },
  performance: {
    now,
    get timeOrigin(): number {
      return Date.now() - now();
    },
  },
  queueMicrotask(callback: Callback): void {
    const run = bound(callback, []);
    Promise.resolve().then(() => runDetached(run));
  },
  self: globalThis,
  setInterval: (callback: Callback, ms?: number, ...values: unknown[]) => startTimer(bound(callback, values), ms, 'interval'),
  setTimeout: (callback: Callback, ms?: number, ...values: unknown[]) => startTimer(bound(callback, values), ms, 'once'),
  structuredClone,
};

export function defineGlobals(): void {
  for (const [name, value] of Object.entries(classes)) {
    // The bundler may have renamed the class.
    Object.defineProperty(value, 'name', { value: name });
    Object.defineProperty(value.prototype, Symbol.toStringTag, { value: name, configurable: true, writable: true });
  }
  for (const [name, value] of Object.entries({ ...classes, ...values })) {
    Object.defineProperty(globalThis, name, { value, writable: true, configurable: true });
  }
  defineLocaleMethods();
  correctDateParsing();
  keepLongNumbers();
  rejectLegacyMatches();
  Object.assign(Error, { stackTraceLimit: STACK_FRAMES_MAX });

  // QuickJS's random generator is part of the snapshot, so every message would get the same numbers. It is only used during a
  // build, where libraries generate names that need not be secret.
  const duringBuild = Math.random;
  Math.random = () => (state.isSnapshot ? duringBuild() : host.random());
  defineStack();
  createBuiltIns();
  // Last, since reading `env` calls the host. Libraries that find `process` look at its versions.
  const process = { env: createEnvironment(), argv: [], version: '', versions: {}, nextTick };
  Object.defineProperty(globalThis, 'process', { value: process, writable: true, configurable: true });
}

/** QuickJS doesn't keep the last match, so `RegExp.$1` would silently be undefined. */
function rejectLegacyMatches(): void {
  const short = Array.from("123456789&+`'", (sign) => `$${sign}`);
  for (const name of [...short, 'lastMatch', 'lastParen', 'leftContext', 'rightContext']) {
    const get = (): never => {
      throw new TypeError(`RegExp.${name} is not supported: read the result of exec() or match()`);
    };
    Object.defineProperty(RegExp, name, { get, set() {}, configurable: true });
  }
}

/** QuickJS creates each built-in method when it is first read. Reading them now spares every instance that work. */
function createBuiltIns(): void {
  const objects = new Set<object>([globalThis, [].values(), new Map().values(), new Set().values()]);
  for (const object of objects) {
    const values = Reflect.ownKeys(object).map((key) => Object.getOwnPropertyDescriptor(object, key)?.value);
    for (const value of [Object.getPrototypeOf(object), ...values]) if (Object(value) === value) objects.add(value);
  }
}

function nextTick(callback: Callback, ...rest: unknown[]): void {
  values.queueMicrotask(bound(callback, rest));
}

function bound(callback: Callback, values: unknown[]): () => void {
  if (typeof callback !== 'function') throw new TypeError('the callback must be a function');
  return () => callback(...values);
}
