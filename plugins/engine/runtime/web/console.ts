// `console`, which writes to the relay's log.
import { now } from '../event_loop.ts';
import type { Level } from '../host.ts';
import { host } from '../host.ts';
import { causesOf } from '../sdk/failures.ts';

const logAt =
  (level: Level) =>
  (...values: unknown[]): void =>
    host.log(level, '', formatted(values));

const startedMs = new Map<string, number>();
const counts = new Map<string, number>();

function timeLog(label = 'default', ...values: unknown[]): void {
  const start = startedMs.get(label);
  if (start === undefined) logAt('warn')(`No such label '${label}' for console.timeLog()`);
  else logAt('info')('%s: %sms', label, now() - start, ...values);
}

export const console = {
  clear: (): void => {},
  count(label = 'default'): void {
    counts.set(label, (counts.get(label) ?? 0) + 1);
    logAt('info')('%s: %s', label, counts.get(label));
  },
  countReset: (label = 'default'): void => void counts.delete(label),
  dirxml: logAt('info'),
  groupCollapsed: logAt('info'),
  time: (label = 'default'): void => void startedMs.set(label, now()),
  timeEnd(label = 'default'): void {
    timeLog(label);
    startedMs.delete(label);
  },
  timeLog,
  timeStamp: (): void => {},
  debug: logAt('debug'),
  dir: logAt('info'),
  error: logAt('error'),
  group: logAt('info'),
  groupEnd: (): void => {},
  info: logAt('info'),
  log: logAt('info'),
  table: logAt('info'),
  trace: logAt('debug'),
  warn: logAt('warn'),
  assert(condition: unknown, ...values: unknown[]): void {
    if (!condition) logAt('error')('Assertion failed', ...values);
  },
};

/** Fills in a leading format string's `%s`, `%d` and the like, and appends the other values. */
function formatted(values: unknown[]): string {
  const [first, ...rest] = values;
  if (typeof first !== 'string' || rest.length === 0) return values.map(formatValue).join(' ');
  const text = first.replace(/%[sdifjoOc%]/g, (mark) => {
    if (mark === '%%') return '%';
    if (rest.length === 0) return mark;
    const value = rest.shift();
    return mark === '%c' ? '' : formatValue(value);
  });
  return [text, ...rest.map(formatValue)].join(' ');
}

function formatValue(value: unknown): string {
  if (value instanceof Error) return `${value}${causesOf(value)}`;
  if (typeof value !== 'object' || value instanceof RegExp) return String(value);
  try {
    return JSON.stringify(value, (_, inner: unknown) => plain(inner));
  } catch {
    // It is circular.
    return Object.prototype.toString.call(value);
  }
}

/** Converts what JSON would reject or show as `{}`. */
function plain(value: unknown): unknown {
  if (typeof value === 'bigint' || value instanceof Error) return String(value);
  const isCollection = typeof value === 'object' && value !== null && 'forEach' in value && Symbol.iterator in value;
  return isCollection && !Array.isArray(value) ? [...(value as Iterable<unknown>)] : value;
}
