// Writes the message's error when a handler throws or returns something unexpected, with hints for common mistakes.
import { host, Refusal, refuse, state } from './host.ts';
import { placesOf, traceOf } from './places.ts';
import { causesOf, chainOf, Failure } from './sdk/failures.ts';

/** The host shows the last six lines of stderr. They are split between the error's message and its stack trace. */
const MESSAGE_LINES_MAX = 3;
const FRAMES_MAX = 3;

/** Globals of Node.js and browsers that a project's build adds. */
const POLYFILLED = /^(Intl|Buffer|require|module|exports|global|DOMParser|\w+Stream) is not defined$/;

const IN_BROWSERS = /^(document|window|location|localStorage|XMLHttpRequest|WebAssembly|Worker) is not defined$/;

/** Describes a value that `handle` returned. */
export function returnedText(value: unknown): string {
  if (value instanceof Error) return `handle returned an error instead of throwing it: ${textOf(value)}`;
  return `handle returned ${valueText(value)}: return nothing when the message is delivered, else throw retry(…) or cancel(…)`;
}

/** Ends the call for an error that is not a `retry` or a `cancel`. */
export function exitFor(error: unknown, who: string): never {
  const isRefusal = chainOf(error).some((each) => each instanceof Refusal || isAboutBigint(each));
  return (isRefusal ? refuse : host.exit)(thrownText(error, who));
}

/** Such code works in Node.js, whose `JSON.parse` rounds the integer. */
function isAboutBigint(error: unknown): boolean {
  return error instanceof TypeError && state.bigintField !== undefined && /bigint/i.test(error.message);
}

/** Describes anything that `who` threw, with its stack trace. */
export function thrownText(error: unknown, who: string): string {
  if (!(error instanceof Error)) return `${who} threw ${valueText(error)}: throw an Error, retry(…) or cancel(…)`;
  const places = placesOf(traceOf(error)).slice(0, FRAMES_MAX);
  return [textOf(error) + hintFor(error), ...places.map((place) => `    at ${place}`)].join('\n');
}

function hintFor(error: Error): string {
  if (isAboutBigint(error))
    return ` (the JSON field "${state.bigintField}" is beyond 2^53, so it is a bigint to keep its digits: write Number(value) to round it)`;
  if (error instanceof TypeError && state.hasSecondParameter && /undefined|not a function|to object/.test(error.message))
    return " (a handler gets only the message: import setting and secret from 'outboxd', and return when it is delivered)";
  if (error instanceof TypeError && state.hasAnswer && error.message.endsWith('not a function'))
    return ' (get, post and request return no promise, and their `text` is a string)';
  if (error instanceof TypeError && state.missingFromIntl && /not a (function|constructor)|of undefined/.test(error.message))
    return ` (Intl.${state.missingFromIntl} is missing; see docs/reference/runtimes.md)`;
  if (!(error instanceof ReferenceError)) return '';
  if (IN_BROWSERS.test(error.message))
    return ": a plugin is not a browser; use the package's variant for edge runtimes, or call its API with fetch";
  if (!POLYFILLED.test(error.message)) return '';
  return ': the engine does not have it; see docs/reference/runtimes.md';
}

function textOf(error: Error): string {
  const name = error instanceof Failure ? 'Error' : error.name;
  const text = error.message ? `${name}: ${error.message}` : String(name);
  return text.split('\n').slice(0, MESSAGE_LINES_MAX).join('\n') + causesOf(error).replace(/\s+/g, ' ');
}

export function valueText(value: unknown): string {
  if (value === undefined) return 'nothing';
  if (typeof value === 'function') return 'a function';
  // JSON would show a Response or a Map as {}.
  const tag = typeof value === 'object' && Object(value)[Symbol.toStringTag];
  if (typeof tag === 'string') return `an object of class ${tag}`;
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch {
    // It is circular.
  }
  return (text ?? String(value)).slice(0, 200);
}
