/** Encodes a payload as JSON. Whatever `JSON.stringify` would silently drop or change is converted or refused. */
import { Invalid } from './errors.js';
import { builtinType, kind } from './values.js';

/** Built-in types that `JSON.stringify` encodes completely, even without enumerable properties. */
const TRANSPARENT = /^(Object|Arguments|Number|String|Boolean|BigInt|\w*Array)$/;

/**
 * Converts the values that JSON has no form for. It is called with each object and `BigInt` in a payload, as it is before `toJSON`, and
 * returns its replacement, or `undefined` for the default encoding.
 */
export type Encode = (value: object | bigint) => unknown;

/** Returns the payload as JSON text of at most `payloadMax` bytes. */
export function payloadText(payload: unknown, payloadMax: number, hook?: Encode): string {
  if (hook != null && typeof hook !== 'function') throw new Invalid(`encode is ${kind(hook)}; pass a function`);
  if (typeof payload === 'string' && isEncoded(payload)) {
    throw new Invalid(
      'the payload is a string that contains JSON, and would be encoded twice; ' +
        'pass the value itself, or Buffer.from(JSON.stringify(text)) if you mean a string',
    );
  }
  let text: string | undefined;
  try {
    text = builtinType(payload) === 'Uint8Array' ? decode(payload as Uint8Array) : encode(payload, hook);
  } catch (error) {
    const hint = builtinType(payload) === 'Uint8Array' ? '; to publish bytes, pass contentType' : '';
    throw new Invalid(`the payload is not JSON: ${oneLine(error)}${hint}`, { cause: error });
  }
  if (text === undefined) throw new Invalid(`the payload is not JSON: it is ${kind(payload)}`);
  checkSize(new TextEncoder().encode(text).length, payloadMax);
  return text;
}

export function checkSize(size: number, payloadMax: number): void {
  if (size > payloadMax) {
    throw new Invalid(
      `the payload has ${size} bytes, more than the ${payloadMax} that are allowed; ` +
        'store the data elsewhere and publish a reference to it',
    );
  }
}

function decode(bytes: Uint8Array): string {
  const text = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true }).decode(bytes);
  JSON.parse(text);
  return text;
}

function encode(payload: unknown, hook: Encode | undefined): string | undefined {
  let isRoot = true;
  return JSON.stringify(payload, function (this: Record<string, unknown>, field: string, plain: unknown) {
    const replacement = hook && replace(this[field], field, hook);
    const value = replacement === undefined ? plain : replacement;
    const converted = convert(value);
    const change = describeChange(replacement === undefined ? this : {}, field, converted);
    if (change) throw new TypeError(`${isRoot ? 'it' : `the field ${JSON.stringify(field)}`} ${change}; ${advice(value)}`);
    isRoot = false;
    return converted;
  });
}

/** What the caller's hook makes of a value, if anything. `JSON.stringify` would not call `toJSON` on that. */
function replace(original: unknown, field: string, hook: Encode): unknown {
  if (original === null || (typeof original !== 'object' && typeof original !== 'bigint')) return undefined;
  const replacement = hook(original);
  const { toJSON } = Object(replacement);
  return typeof toJSON === 'function' ? toJSON.call(replacement, field) : replacement;
}

/**
 * Gives a `Set` and a `Map` their obvious JSON form, and refuses numbers that would become null. A `BigInt` becomes a string, since
 * `JSON.parse` would round a number.
 */
function convert(value: unknown): unknown {
  if (typeof value === 'number' && !Number.isFinite(value)) throw new TypeError(`${value} is not a valid JSON number`);
  if (typeof value === 'bigint') return String(value);
  if (typeof value !== 'object') return value;
  switch (builtinType(value)) {
    case 'Number':
      return convert(Number(value));
    case 'BigInt':
      return String(value);
    case 'Set':
      return [...(value as Set<unknown>)];
    case 'Map':
      return mapToObject(value as Map<unknown, unknown>);
    default:
      return value;
  }
}

function mapToObject(map: Map<unknown, unknown>): object {
  const object: Record<string, unknown> = Object.create(null);
  for (const [key, value] of map) {
    if (!['string', 'number', 'bigint', 'boolean'].includes(typeof key)) {
      throw new TypeError(`a Map has a key that is ${kind(key)}; use strings as keys, or pass [...map]`);
    }
    if (String(key) in object) throw new TypeError(`a Map has the key ${JSON.stringify(String(key))} twice; pass [...map]`);
    object[String(key)] = value;
  }
  return object;
}

/** Says what JSON loses of `parent[field]`, if anything. `value` is what remains of it after `toJSON`. */
function describeChange(parent: Record<string, unknown>, field: string, value: unknown): string | undefined {
  if (typeof value === 'function' || typeof value === 'symbol') return `is a ${typeof value}, which JSON leaves out`;
  if (value === null)
    return builtinType(parent[field]) === 'Date' ? 'is an invalid Date, and would be written as null' : undefined;
  if (typeof value !== 'object') return undefined;
  if (builtinType(value) === 'Error' && !Object.keys(value).includes('message')) {
    return 'is an Error, and would be written without its message';
  }
  return isOpaque(value) || hasOnlyGetters(value) ? `is ${kind(value)}, and would be written as {}` : undefined;
}

/** A built-in object whose contents are not properties, such as a promise, a `RegExp` or an `ArrayBuffer`. */
function isOpaque(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return false;
  const type = builtinType(value);
  return type === 'Promise' || (!TRANSPARENT.test(type) && Object.keys(value).length === 0);
}

/** An instance of a class that keeps its state in private fields. */
function hasOnlyGetters(value: object): boolean {
  const prototype = Object.getPrototypeOf(value);
  if (builtinType(value) !== 'Object' || prototype === null || Object.getPrototypeOf(prototype) === null) return false;
  return Object.keys(value).length === 0 && Object.values(Object.getOwnPropertyDescriptors(prototype)).some((each) => each.get);
}

function advice(value: unknown): string {
  return builtinType(value) === 'Promise' ? 'await it' : 'convert it to plain data';
}

/** Whether a string is an encoded object, or an array of those. Other text, such as the comment `[1]`, is data. */
function isEncoded(text: string): boolean {
  try {
    return /^\s*(\[\s*)?\{/.test(text) && [JSON.parse(text)].flat().every((each) => builtinType(each) === 'Object');
  } catch {
    return false;
  }
}

function oneLine(error: unknown): string {
  return (error instanceof Error ? error.message : String(error)).replaceAll(/\s+/g, ' ');
}
