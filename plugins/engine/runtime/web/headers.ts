// The class Headers of the Fetch standard.
import type { Pairs } from '../host.ts';
import { Refusal } from '../host.ts';

const NAME = /^[!#$%&'*+.^`|~\w-]+$/;
const LINE_BREAK = /[\0\r\n]/;
const PADDING = /^[\t\n\r ]+|[\t\n\r ]+$/g;

/** Returns the headers in the order in which they were added, with repeated ones joined. */
export let pairsOf: (headers: Headers) => Pairs;
/** Wraps headers that the host has validated. */
export let fromHost: (pairs: Pairs) => Headers;

export class Headers {
  /** By lowercase name. */
  #values = new Map<string, string[]>();

  static {
    pairsOf = (headers) => {
      const pairs: Pairs = [];
      headers.#values.forEach((values, name) => void pairs.push([name, joined(name, values)]));
      return pairs;
    };
    fromHost = (pairs) => {
      const headers = new Headers();
      for (const [name, value] of pairs) headers.#add(name, value);
      return headers;
    };
  }

  constructor(init?: unknown) {
    if (init === undefined) return;
    if (typeof init !== 'object' || init === null) throw new Refusal('headers must be an object or a list of pairs');
    for (const pair of Symbol.iterator in init ? (init as Iterable<unknown[]>) : Object.entries(init)) {
      if (pair.length !== 2) throw new Refusal('each header needs a name and a value');
      const name = nameOf(pair[0]);
      this.#add(name, checkedValue(name, pair[1]));
    }
  }

  append(name: unknown, value: unknown): void {
    this.#add(nameOf(name), checkedValue(name, value));
  }

  set(name: unknown, value: unknown): void {
    this.#values.set(nameOf(name), [checkedValue(name, value)]);
  }

  delete(name: unknown): void {
    this.#values.delete(`${name}`.toLowerCase());
  }

  get(name: unknown): string | null {
    const key = `${name}`.toLowerCase();
    const values = this.#values.get(key);
    return values ? joined(key, values) : null;
  }

  getSetCookie(): string[] {
    return [...(this.#values.get('set-cookie') ?? [])];
  }

  has(name: unknown): boolean {
    return this.#values.has(`${name}`.toLowerCase());
  }

  forEach(callback: (value: string, name: string, headers: Headers) => void, self?: unknown): void {
    for (const [name, value] of this.#sorted()) callback.call(self, value, name, this);
  }

  entries(): IteratorObject<[string, string]> {
    return this.#sorted();
  }

  /** Each `set-cookie` is an entry of its own. */
  #sorted(): IteratorObject<[string, string]> {
    const pairs: Pairs = [];
    for (const name of [...this.#values.keys()].sort()) {
      const values = this.#values.get(name) as string[];
      for (const value of name === 'set-cookie' ? values : [joined(name, values)]) pairs.push([name, value]);
    }
    return pairs.values();
  }

  keys(): IteratorObject<string> {
    return this.#sorted().map(([name]) => name);
  }

  values(): IteratorObject<string> {
    return this.#sorted().map(([, value]) => value);
  }

  [Symbol.iterator](): IteratorObject<[string, string]> {
    return this.#sorted();
  }

  #add(name: string, value: string): void {
    const values = this.#values.get(name);
    if (values) values.push(value);
    else this.#values.set(name, [value]);
  }
}

function joined(name: string, values: string[]): string {
  return values.length === 1 ? (values[0] as string) : values.join(name === 'cookie' ? '; ' : ', ');
}

function nameOf(name: unknown): string {
  const text = `${name}`;
  if (!NAME.test(text)) throw new Refusal(`${JSON.stringify(text)} is not a valid header name`);
  return text.toLowerCase();
}

/** The error does not quote the value, which may be a credential. */
function checkedValue(name: unknown, value: unknown): string {
  const given = `${value}`;
  const text = given.trim() === given ? given : given.replace(PADDING, '');
  if (LINE_BREAK.test(text)) throw new Refusal(`the value of the header "${name}" contains a line break or NUL`);
  return text;
}
