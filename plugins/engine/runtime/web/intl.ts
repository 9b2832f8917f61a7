// `Intl.DateTimeFormat` for American English, through which date libraries learn the offsets of time zones.
import { state } from '../host.ts';
import type { Fields, Part } from './date_patterns.ts';
import { partsOf } from './date_patterns.ts';
import { NumberFormat } from './numbers.ts';
import { zoneOf } from './time_zones.ts';

/** Which fields to add by default if the options name none. It depends on the method that was called. */
type Defaults = 'date' | 'time' | 'both' | 'date-unless-time';
type Options = Record<string, unknown>;

const LOCALE = /^en(-US)?(-u(-ca-(gregory|iso8601)|-nu-latn|-hc-(?<cycle>h11|h12|h23|h24))+)?$/i;
const NUMBERS = ['numeric', '2-digit'];
const NAMES = ['long', 'short', 'narrow'];
const DATE = { year: 'numeric', month: 'numeric', day: 'numeric' };
const TIME = { hour: 'numeric', minute: '2-digit', second: '2-digit' };
const DATE_STYLES: Record<string, object> = {
  full: { ...DATE, month: 'long', weekday: 'long' },
  long: { ...DATE, month: 'long' },
  medium: { ...DATE, month: 'short' },
  short: { ...DATE, year: '2-digit' },
};
const TIME_STYLES: Record<string, object> = {
  full: { ...TIME, timeZoneName: 'long' },
  long: { ...TIME, timeZoneName: 'short' },
  medium: TIME,
  short: { hour: 'numeric', minute: '2-digit' },
};
const SUPPORTED: Record<string, unknown[]> = {
  calendar: ['gregory', 'iso8601'],
  numberingSystem: ['latn'],
  hourCycle: ['h11', 'h12', 'h23', 'h24'],
  weekday: NAMES,
  era: NAMES,
  year: NUMBERS,
  month: [...NUMBERS, ...NAMES],
  day: NUMBERS,
  dayPeriod: [],
  hour: NUMBERS,
  minute: NUMBERS,
  second: NUMBERS,
  fractionalSecondDigits: [1, 2, 3],
  timeZoneName: ['short', 'long', 'shortOffset', 'longOffset'],
  dateStyle: Object.keys(DATE_STYLES),
  timeStyle: Object.keys(TIME_STYLES),
};

function unsupported(what: string): RangeError {
  return new RangeError(`a date with ${what} needs a project with "locales"; see docs/reference/runtimes.md`);
}

function resolve(locales: unknown, options: Options, defaults: Defaults): Fields {
  const tag = Array.isArray(locales) ? locales[0] : locales;
  const locale = tag === undefined || tag === '' || tag === 'default' ? undefined : LOCALE.exec(String(tag));
  if (locale === null) throw unsupported(`the locale "${tag}"`);
  const fields: Fields & Options = { timeZone: zoneOf(String(options['timeZone'] ?? 'UTC')) };
  for (const name in options) {
    const value = options[name];
    if (value === undefined || !Object.hasOwn(SUPPORTED, name)) continue;
    if (!SUPPORTED[name]?.includes(value)) throw unsupported(`${name}: ${JSON.stringify(value)}`);
    fields[name] = value;
  }
  if (fields['dateStyle'] || fields['timeStyle']) {
    Object.assign(fields, DATE_STYLES[String(fields['dateStyle'])], TIME_STYLES[String(fields['timeStyle'])]);
  } else {
    const hasDate = fields.weekday || fields.year || fields.month || fields.day;
    const hasTime = fields.hour || fields.minute || fields.second || fields.fractionalSecondDigits;
    if (!hasDate && (defaults === 'date' || (!hasTime && defaults !== 'time'))) Object.assign(fields, DATE);
    if (!hasTime && (defaults === 'time' || (!hasDate && defaults === 'both'))) Object.assign(fields, TIME);
  }
  if (fields.hour) {
    if (options['hour12'] !== undefined) fields.hourCycle = options['hour12'] ? 'h12' : 'h23';
    fields.hourCycle ??= locale?.groups?.['cycle'] ?? 'h12';
    fields['hour12'] = fields.hourCycle.startsWith('h1');
  }
  return fields;
}

function timeOf(date: unknown): number {
  const epochMs = date === undefined ? Date.now() : Math.trunc(Number(date));
  if (!(Math.abs(epochMs) <= 8.64e15)) throw new RangeError('Invalid time value');
  return epochMs;
}

function textOf(date: unknown, fields: Fields): string {
  return partsOf(timeOf(date), fields).reduce((text, part) => text + part.value, '');
}

export function formatDate(date: Date, locales: unknown, options: object | undefined, defaults: Defaults): string {
  // Temporal's polyfill formats a date in another calendar while it loads, to test for a bug.
  const isProbe = state.messageId === undefined && String(locales).startsWith('en-US-u-ca-') && date.getUTCFullYear() < 1;
  return textOf(date, resolve(isProbe ? undefined : locales, (options ?? {}) as Options, defaults));
}

class DateTimeFormat {
  readonly #fields: Fields;

  constructor(locales?: unknown, options: Options = {}) {
    this.#fields = resolve(locales, options, 'date-unless-time');
  }

  static supportedLocalesOf(locales: unknown = []): string[] {
    return [locales]
      .flat()
      .map(String)
      .filter((tag) => LOCALE.test(tag));
  }

  get format(): (date?: unknown) => string {
    return (date) => textOf(date, this.#fields);
  }

  formatToParts(date?: unknown): Part[] {
    return partsOf(timeOf(date), this.#fields);
  }

  formatRange(): never {
    throw unsupported('a range');
  }

  resolvedOptions(): object {
    return { locale: 'en-US', calendar: 'gregory', numberingSystem: 'latn', ...this.#fields };
  }
}

/**
 * Defines `Intl`, only for code that mentions `DateTimeFormat`, or whose own files mention `NumberFormat`. Libraries have
 * fallbacks that they use only if those are missing.
 */
export function defineIntl(formatsNumbers: boolean): void {
  const callable = (type: new () => object): object =>
    new Proxy(type, { apply: (_, __, values) => Reflect.construct(type, values) });
  const value = new Proxy(
    { DateTimeFormat: callable(DateTimeFormat), ...(formatsNumbers && { NumberFormat: callable(NumberFormat) }) },
    {
      get(members, name): unknown {
        if (typeof name === 'string') state.missingFromIntl = name in members ? undefined : name;
        return Reflect.get(members, name);
      },
    },
  );
  Object.defineProperty(globalThis, 'Intl', { value, writable: true, configurable: true });
}
