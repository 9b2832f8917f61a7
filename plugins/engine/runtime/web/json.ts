// Makes `JSON.parse` and `JSON.stringify` keep long numbers, so that an ID or an amount arrives as it was published.
//
// An integer beyond 2^53 is parsed as a bigint. A long decimal becomes the nearest double, and its text is remembered for the
// rest of the call.
import { host, state } from '../host.ts';

type Replacer = (this: object, name: string, value: unknown) => unknown;
type Reviver = (this: object, name: string, value: unknown, context: { source: string }) => unknown;

const builtIn = { parse: JSON.parse as (text: string, reviver?: Reviver) => unknown, stringify: JSON.stringify };
const { rawJSON } = JSON as unknown as { rawJSON(text: string): object };

/** A shorter number has at most 15 digits, which a double always keeps. */
const LONG_NUMBER_LENGTH_MIN = 16;

/** The texts of the long decimals in a parsed object or array, by their names. */
const decimalsOf = new WeakMap<object, Map<string, string>>();

export function keepLongNumbers(): void {
  Object.assign(JSON, { parse, stringify });
}

function parse(input: unknown, reviver?: Replacer): unknown {
  const text = `${input}`;
  const value = builtIn.parse(text, reviver);
  // A reviver may treat long numbers in its own way, and doesn't expect a bigint.
  return typeof reviver !== 'function' && host.mayRound(text) ? parseExactly(text) : value;
}

function parseExactly(text: string): unknown {
  return builtIn.parse(text, function (name, value, { source }) {
    if (typeof value !== 'number' || source.length < LONG_NUMBER_LENGTH_MIN) return value;
    if (!/^-?\d+$/.test(source)) remember(this, name, source);
    else if (!Number.isSafeInteger(value)) {
      state.bigintField = name.slice(0, 100);
      return BigInt(source);
    }
    return value;
  });
}

/**
 * A decimal that is copied to another object, as by `{ ...order }`, is recognized by its double. That is safe only if the double
 * is too long to be a coincidence, and stands for one text.
 */
function remember(holder: object, name: string, digits: string): void {
  decimalsOf.set(holder, (decimalsOf.get(holder) ?? new Map()).set(name, digits));
  const double = Number(digits);
  state.decimals ??= new Map();
  const isAmbiguous = state.decimals.has(double) && state.decimals.get(double) !== digits;
  state.decimals.set(double, isAmbiguous || String(double).length < LONG_NUMBER_LENGTH_MIN ? undefined : digits);
}

function stringify(value: unknown, replacer?: Replacer | string[] | null, space?: string | number): string | undefined {
  // A replacer may have state, so it must not run twice.
  if (!state.decimals && typeof replacer !== 'function') {
    try {
      state.lastJson = builtIn.stringify(value, replacer, space);
      return state.lastJson;
    } catch (error) {
      if (!/bigint/i.test(Object(error).message)) throw error;
    }
  }
  state.lastJson = stringifyExactly(value, replacer, space);
  return state.lastJson;
}

function stringifyExactly(value: unknown, replacer?: Replacer | string[] | null, space?: string | number): string | undefined {
  function keepDigits(this: object, name: string, original: unknown): unknown {
    const inner = typeof replacer === 'function' ? replacer.call(this, name, original) : original;
    const digits = digitsOf(this, name, inner);
    return digits === undefined ? inner : rawJSON(digits);
  }
  const text: string | undefined = builtIn.stringify(value, keepDigits, space);
  if (!text || !Array.isArray(replacer)) return text;
  // A list of names can't be combined with a function.
  const raw = builtIn.parse(text, (_, inner, { source }) => (typeof inner === 'number' ? rawJSON(source) : inner));
  return builtIn.stringify(raw, replacer, space);
}

/** Returns the text of a number that the built-in function would reject or shorten. */
function digitsOf(holder: object, name: string, value: unknown): string | undefined {
  if (typeof value === 'bigint') return String(value);
  if (typeof value !== 'number' || !state.decimals?.has(value)) return undefined;
  const digits = decimalsOf.get(holder)?.get(name);
  return Number(digits) === value ? digits : state.decimals.get(value);
}
