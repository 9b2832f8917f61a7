// The methods that depend on a locale. QuickJS ignores their arguments, which gives wrong results. These support only the
// default, American English, and options only for dates and numbers. They throw otherwise. An `Intl` polyfill replaces them.
import { formatDate } from './intl.ts';
import { isDefaultLocale, NumberFormat } from './numbers.ts';

/** ASCII in the order of Unicode's default collation, without letters, which come last. */
const PUNCTUATION = '\t\n\v\f\r _-,;:!?.\'"()[]{}@*/\\&#%`^+<=>|~$0123456789';

export function defineLocaleMethods(): void {
  for (const { prototype } of [Number, BigInt]) {
    replace(prototype, 'toLocaleString', function (this: number | bigint, locales?: unknown, options?: object): string {
      return new NumberFormat(locales, options).format(this.valueOf());
    });
  }
  for (const [name, defaults] of [
    ['toLocaleDateString', 'date'],
    ['toLocaleTimeString', 'time'],
    ['toLocaleString', 'both'],
  ] as const) {
    replace(Date.prototype, name, function (this: Date, locales?: unknown, options?: object): string {
      return Number.isNaN(this.getTime()) ? 'Invalid Date' : formatDate(this, locales, options, defaults);
    });
  }
  define(String.prototype, 'toLocaleLowerCase', 0, (text) => String(text).toLowerCase());
  define(String.prototype, 'toLocaleUpperCase', 0, (text) => String(text).toUpperCase());
  define(String.prototype, 'localeCompare', 1, (text, other) => compare(String(text), String(other)));
  for (const prototype of [Array.prototype, Object.getPrototypeOf(Uint8Array.prototype)]) {
    replace(prototype, 'toLocaleString', function (this: ArrayLike<number | undefined>, ...values: []): string {
      return Array.from(this, (item) => item?.toLocaleString(...values) ?? '').join(',');
    });
  }
}

/** Defines a method whose locale and options follow `count` other arguments. */
function define<T>(prototype: object, name: string, count: number, run: (self: T, first: unknown) => unknown): void {
  replace(prototype, name, function (this: T, ...values: unknown[]): unknown {
    const [locales, options] = [values[count], values[count + 1]];
    if (!isDefaultLocale(locales) || (options !== undefined && Object.keys(options as object).length > 0)) {
      throw new RangeError(`${name} with a locale or options needs Intl; see docs/reference/runtimes.md`);
    }
    return run(this, values[0]);
  });
}

function replace(prototype: object, name: string, method: unknown): void {
  Object.defineProperty(prototype, name, { value: method, writable: true, configurable: true });
}

/** Compares by base letters, then accents, then case. Other letters than A to Z are ordered by code point. */
function compare(a: string, b: string): number {
  const [left, right] = [a.normalize('NFD'), b.normalize('NFD')];
  return order(baseLetters(left), baseLetters(right)) || order(left.toLowerCase(), right.toLowerCase()) || order(right, left);
}

function baseLetters(text: string): string {
  return text.toLowerCase().replace(/[^a-z]/g, (char) => {
    if (char >= '\u0300' && char <= '\u036f') return '';
    const rank = PUNCTUATION.indexOf(char);
    return rank < 0 ? char : String.fromCharCode(rank);
  });
}

function order(a: string, b: string): number {
  return Number(a > b) - Number(a < b);
}
