// node:util. `inspect` and `format` are Node's own code, from the package node-inspect-extracted.
import types from 'node:util/types';
// Teaches `promisify` about `setTimeout`.
import './timers.ts';
// The package lists the functions of `Atomics` while it loads.
import '../globals/atomics.ts';
import { unsupported } from './unsupported.ts';

const { format, formatWithOptions, inspect, stripVTControlCharacters } = require('node-inspect-extracted');

type AnyFunction = (this: unknown, ...args: unknown[]) => unknown;

/** A function has no stand-in if any package tests for it. Another package may still wrap it while it loads. */
function promisify(original: AnyFunction = unsupported('the function that was passed to promisify')): AnyFunction {
  if (typeof original !== 'function') throw new TypeError('promisify needs a function');
  return (
    Reflect.get(original, promisify.custom) ??
    function (this: unknown, ...args: unknown[]) {
      return new Promise((resolve, reject) => {
        original.call(this, ...args, (error: unknown, value: unknown) => (error ? reject(error) : resolve(value)));
      });
    }
  );
}
promisify.custom = Symbol.for('nodejs.util.promisify.custom');

function callbackify(original: AnyFunction): AnyFunction {
  return function (...args) {
    const callback = args.pop() as AnyFunction;
    (original.apply(this, args) as Promise<unknown>).then(
      (value) => callback.call(this, null, value),
      (error) => callback.call(this, error || new Error('Promise was rejected with falsy value')),
    );
  };
}

function inherits(child: AnyFunction, parent: AnyFunction): void {
  Object.defineProperty(child, 'super_', { value: parent, writable: true, configurable: true });
  Object.setPrototypeOf(child.prototype, parent.prototype);
}

function isDeepStrictEqual(first: unknown, second: unknown): boolean {
  const { deepStrictEqual } = require('node:assert');
  try {
    deepStrictEqual(first, second);
    return true;
  } catch {
    return false;
  }
}

export default {
  format,
  formatWithOptions,
  inspect,
  stripVTControlCharacters,
  promisify,
  callbackify,
  inherits,
  isDeepStrictEqual,
  types,
  TextDecoder,
  TextEncoder,
  isArray: Array.isArray,
  deprecate: <T>(original: T): T => original,
  // NODE_DEBUG is never set.
  debuglog: (): object => Object.assign(() => {}, { enabled: false }),
};
