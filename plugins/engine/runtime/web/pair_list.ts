// What URLSearchParams and FormData share: an ordered list of names and values.

/** Lets subclasses in other files reach the list, but not handlers. */
export const PAIRS = Symbol('pairs');
export const CHANGED = Symbol('changed');

export abstract class PairList<Value> {
  declare [PAIRS]: [string, Value][];

  constructor() {
    Object.defineProperty(this, PAIRS, { value: [], writable: true });
  }

  [CHANGED](): void {}

  delete(name: unknown, value?: unknown): void {
    this[PAIRS] = this[PAIRS].filter((pair) => !matches(pair, name, value));
    this[CHANGED]();
  }

  get(name: unknown): Value | null {
    return this[PAIRS].find((pair) => matches(pair, name))?.[1] ?? null;
  }

  getAll(name: unknown): Value[] {
    return this[PAIRS].filter((pair) => matches(pair, name)).map((pair) => pair[1]);
  }

  has(name: unknown, value?: unknown): boolean {
    return this[PAIRS].some((pair) => matches(pair, name, value));
  }

  forEach(callback: (value: Value, name: string, list: this) => void, self?: unknown): void {
    for (const [name, value] of entriesOf(this)) callback.call(self, value, name, this);
  }

  entries(): Generator<[string, Value]> {
    return entriesOf(this);
  }

  *keys(): Generator<string> {
    for (const [name] of entriesOf(this)) yield name;
  }

  *values(): Generator<Value> {
    for (const [, value] of entriesOf(this)) yield value;
  }

  [Symbol.iterator](): Generator<[string, Value]> {
    return entriesOf(this);
  }
}

/** Sees changes that are made during the iteration. It is not a method, since a subclass may build `entries` on `keys`. */
function* entriesOf<Value>(list: PairList<Value>): Generator<[string, Value]> {
  for (let at = 0; at < list[PAIRS].length; at += 1) yield [...(list[PAIRS][at] as [string, Value])];
}

export function appendPair<Value>(list: PairList<Value>, name: unknown, value: Value): void {
  list[PAIRS].push([stringOf(name), value]);
  list[CHANGED]();
}

/** Replaces the first pair with the name, and removes the others. */
export function setPair<Value>(list: PairList<Value>, name: unknown, value: Value): void {
  const first = list[PAIRS].findIndex((pair) => matches(pair, name));
  list[PAIRS] = list[PAIRS].filter((pair) => !matches(pair, name));
  list[PAIRS].splice(first < 0 ? list[PAIRS].length : first, 0, [stringOf(name), value]);
  list[CHANGED]();
}

export function stringOf(value: unknown): string {
  return `${value}`.toWellFormed();
}

function matches(pair: [string, unknown], name: unknown, value?: unknown): boolean {
  return pair[0] === stringOf(name) && (value === undefined || pair[1] === stringOf(value));
}
