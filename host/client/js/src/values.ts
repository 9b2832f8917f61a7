/** Describes values of unknown type. */

/** The built-in type of a value, such as `Map`. Unlike `instanceof`, it also works across realms, as in Jest. */
export function builtinType(value: unknown): string {
  return Object.prototype.toString.call(value).slice('[object '.length, -1);
}

/** The type of a value, for an error message. */
export function kind(value: unknown): string {
  if (value === null || value === undefined || Number.isNaN(value)) return String(value);
  return `of type ${typeof value === 'object' ? value.constructor?.name || builtinType(value) : typeof value}`;
}
