// Atomics for a single thread, where each operation is atomic anyway.
import { unsupported } from '../node/unsupported.ts';

type Integers = Int32Array;

/** Returns a function that changes an element, and returns its earlier value. */
const update =
  (next: (old: number, value: number, other: number) => number) =>
  (array: Integers, at: number, value = 0, other = 0): number => {
    const old = array[at];
    if (old === undefined) throw new RangeError('Invalid atomic access index');
    array[at] = next(old, value, other);
    return old;
  };

const exchange = update((_, value) => value);

const atomics = {
  add: update((old, value) => old + value),
  sub: update((old, value) => old - value),
  and: update((old, value) => old & value),
  or: update((old, value) => old | value),
  xor: update((old, value) => old ^ value),
  load: update((old) => old),
  exchange,
  compareExchange: update((old, expected, value) => (old === expected ? value : old)),
  store(array: Integers, at: number, value: number): number {
    exchange(array, at, value);
    return value;
  },
  isLockFree: (): boolean => true,
  notify: (): number => 0,
  wait: unsupported('Atomics.wait'),
};

Object.assign(globalThis, { Atomics: atomics });
