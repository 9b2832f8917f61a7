// Implements `process.env`, which has the plugin's settings and placeholders for its secrets. They are loaded at first use.
//
// It also detects an *early read*: a read at the top level during a build, when there are no settings yet.
import { host, Refusal, refuse, state, warn } from '../host.ts';
import { isCalledByOwnCode, withPlace } from '../places.ts';

type Variables = Record<string | symbol, string | undefined>;

const TOO_EARLY = 'was read at the top level, which runs during the build: read it inside handle, or use secret(name)';
/** The name that is recorded when code lists or copies all variables. */
const ALL = '';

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
    get: (_, name) => loaded(name)[name],
    set(_, name, value): boolean {
      if (name === 'TZ' && !/^(Etc\/)?(UTC|GMT)$/.test(value))
        throw new Refusal('process.env.TZ cannot change the time zone: pass { timeZone } when you format a date');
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
    if (exists) (isOwn ? refuse : warn)(text);
  });
}

/** Returns a line for the error of a top level that has failed. */
export function earlyReadsHint(): string {
  const last = [...earlyReads.values()].at(-1);
  return last ? `\n(${last.text})` : '';
}
