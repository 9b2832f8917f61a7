// Implements `process.env`, which has the plugin's settings and placeholders for its secrets. They are loaded at first use.
//
// It also detects two common mistakes:
// - An *early read* is a read at the top level during a build, when there are no settings yet.
// - An *artifact* is text such as "undefined" or "[object Object]" in a request, which suggests a missing or unconverted value.
import type { Message } from 'outboxd';
import type { PackedHeaders, Pairs } from '../host.ts';
import { host, state, warn } from '../host.ts';
import { isCalledByOwnCode, withPlace } from '../places.ts';
import { decode } from '../web/bytes.ts';
import { readable } from './failures.ts';

type Variables = Record<string | symbol, string | undefined>;

const TOO_EARLY = 'was read at the top level, which runs during the build: read it inside handle, or use secret(name)';
/** The name that is recorded when code lists or copies all variables. */
const ALL = '';

const ARTIFACTS = ['undefined', '[object Object]', '[object Promise]'];
/** URLs and headers are searched for more, since a body may contain these on purpose. */
const HEAD_ARTIFACTS = [...ARTIFACTS, '[object%20', 'Bearer null', '${', '$%7B'];
/** What nobody means: a converted object, and `undefined` as a whole value in a URL or a header. */
const CONVERTED_OBJECT = /\[object( |%20)(Object|Promise)]/;
const MISSING_VALUE = /(^|[/=]|Bearer )undefined($|[/?&#])/;

/** The early reads by name, each with the text to report if the variable turns out to exist. */
const earlyReads = new Map<string, { text: string; isOwn: boolean }>();
export let hasEarlyReads = false;

function secretNames(): string[] {
  return host.setting('outboxd:secrets')?.split('\n').filter(Boolean) ?? [];
}

export function createEnvironment(): Variables {
  const variables: Variables = { NODE_ENV: 'production' };
  let isLoaded = false;

  function loaded(name: string | symbol): Variables {
    if (state.isSnapshot) {
      if (typeof name === 'string' && !(name in variables)) noteEarlyRead(name);
    } else if (!isLoaded) {
      isLoaded = true;
      // Keep the values that the top level has assigned.
      for (const pair of host.settings()) variables[pair[0]] ??= pair[1];
      for (const secret of secretNames()) variables[secret] ??= host.placeholder(secret);
    }
    return variables;
  }

  return new Proxy(variables, {
    get(_, name): string | undefined {
      const value = loaded(name)[name];
      if (value === undefined && typeof name === 'string' && !state.isSnapshot) {
        state.missingVariables ??= new Set();
        state.missingVariables.add(name);
      }
      return value;
    },
    set(_, name, value): boolean {
      if (name === 'TZ' && !/^(Etc\/)?(UTC|GMT)$/.test(value))
        throw new TypeError('process.env.TZ cannot change the time zone: pass { timeZone } when you format a date');
      return Reflect.set(variables, name, String(value));
    },
    has: (_, name) => name in loaded(name),
    deleteProperty: (_, name) => delete (state.isSnapshot ? variables : loaded(name))[name],
    getOwnPropertyDescriptor: (_, name) => Reflect.getOwnPropertyDescriptor(loaded(name), name),
    ownKeys: () => Reflect.ownKeys(loaded(ALL)),
  });
}

function noteEarlyRead(name: string): void {
  const isOwn = isCalledByOwnCode();
  if (earlyReads.get(name)?.isOwn || (name === ALL && !isOwn)) return;
  earlyReads.set(name, { text: withPlace(`process.env${name && `.${name}`} ${TOO_EARLY}`), isOwn });
  hasEarlyReads = true;
}

/**
 * Reports variables that were missing during the build and exist now. For a library it only warns, since that may have been given
 * the value in another way.
 */
export function checkEarlyReads(): void {
  earlyReads.forEach(({ text, isOwn }, name) => {
    const exists =
      name === ALL
        ? host.settings().length + secretNames().length > 0
        : host.setting(name) !== undefined || (isOwn && secretNames().includes(name));
    if (exists) (isOwn ? host.exit : warn)(text);
  });
}

/** Returns a line for the error of a top level that has failed. */
export function earlyReadsHint(): string {
  const last = [...earlyReads.values()].at(-1);
  return last ? `\n(${last.text})` : '';
}

/**
 * Reports an artifact in a request, unless the message itself contains the same text. It only warns if the text may be meant, or
 * may be a library's.
 */
export function checkForArtifacts(url: string, headers: Pairs | PackedHeaders, body: Uint8Array | string): void {
  const inBody = typeof body === 'string' ? artifactIn(body, ARTIFACTS) : undefined;
  if (!inBody && !artifactIn(`${url} ${headers}`, HEAD_ARTIFACTS)) return;
  const pairs = typeof headers === 'string' ? host.unpackHeaders(headers) : headers;
  const head: Pairs = [['URL', url], ...pairs.map(([name, value]): [string, string] => [`header "${name}"`, value])];
  for (const [part, text] of inBody ? [...head, ['body', body as string] as const] : head) {
    const artifact = part === 'body' ? inBody : artifactIn(text, HEAD_ARTIFACTS);
    if (!artifact || isInMessage(artifact.replace('%20', ' '))) continue;
    const problem = `a request's ${part} contains "${artifact}": ${adviceFor(artifact)}`;
    const isOwn = isCalledByOwnCode();
    const isCertain = artifact === 'undefined' ? part !== 'body' && MISSING_VALUE.test(text) : CONVERTED_OBJECT.test(text);
    if (isOwn && isCertain) throw new TypeError(problem);
    // A library may report its platform as "undefined".
    if (isOwn || /URL|auth|key|token/i.test(part)) warn(withPlace(problem));
  }
}

export function isInMessage(text: string): boolean {
  return state.messages.some((message) => textOf(message).includes(text));
}

/** Returns a message's key, headers and payload as text. The handler may have replaced the payload with any value. */
function textOf({ key = '', headers, payload }: Message): string {
  return `${key} ${headers} ${payload instanceof Uint8Array ? decode(payload) : readable(payload)}`;
}

function artifactIn(text: string, artifacts: string[]): string | undefined {
  for (let at = 0; at < artifacts.length; at += 1) if (text.includes(artifacts[at] as string)) return artifacts[at];
  return undefined;
}

function adviceFor(artifact: string): string {
  if (artifact.startsWith('$')) return 'write the template in backticks';
  if (artifact.startsWith('[')) return 'use one field of the object, and await it if it is a promise';
  const names = [...(state.missingVariables ?? [])].slice(-3).join(', ');
  if (names) return `process.env lacks ${names}; add it to [settings] or [grants.secrets]`;
  return 'check the name of the field, or get the value from setting(name) or secret(name)';
}
