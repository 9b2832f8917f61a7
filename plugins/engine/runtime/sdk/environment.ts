// `process.env`: the plugin's settings, and the placeholders of its secrets. The host is asked at the first use.
import { host, state, warn } from '../host.ts';
import { isCalledByOwnCode, withPlace } from '../places.ts';

type Variables = Record<string | symbol, string | undefined>;

const TOO_EARLY = 'was read at the top level, which runs during the build: read it inside handle, or use secret(name)';
/** Stands for a copy of all variables. */
const ALL = '';

/** What a build has read in vain, with the error in case a relay has it. */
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
      // What the top level has assigned stays.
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
        warn(withPlace('process.env.TZ has no effect: pass { timeZone } when you format a date'));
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

/** Reports a variable that the snapshot has taken for missing. A library may have been given its value in another way. */
export function checkEarlyReads(): void {
  earlyReads.forEach(({ text, isOwn }, name) => {
    if (name === ALL) warn(text);
    else if (host.setting(name) !== undefined || (isOwn && secretNames().includes(name))) (isOwn ? host.exit : warn)(text);
  });
}

/** Returns a line for the error of a top level that has failed. */
export function earlyReadsHint(): string {
  const last = [...earlyReads.values()].at(-1);
  return last ? `\n(${last.text})` : '';
}

/** Warns if a request seems to contain a variable that was missing. */
export function checkForUndefined(names: Set<string>, ...parts: unknown[]): void {
  if (!parts.some((part) => !(part instanceof Uint8Array) && /([/=\0]|Bearer |^|":")undefined\b/.test(String(part)))) return;
  warn(
    withPlace(
      `a request contains "undefined", and process.env lacks ${[...names].slice(-3).join(', ')}: add it to [settings] or [grants.secrets]`,
    ),
  );
}
