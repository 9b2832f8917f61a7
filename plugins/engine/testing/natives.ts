// The engine's native functions that don't depend on a call, in Node.js.
import { createHash, randomBytes } from 'node:crypto';
import type { Host } from '../runtime/host.ts';

/** What ends a call as a fault. */
export class Exit extends Error {}

export const modules = new Map<string, object>();

export const natives = {
  declareModule: (name, _, exports) => void modules.set(name, exports),
  decodeUtf8: (bytes, fatal) => new TextDecoder('utf-8', { fatal, ignoreBOM: true }).decode(bytes),
  encodeUtf8: (text) => new TextEncoder().encode(text),
  mayLackContent: (json) => /\{(\}|"0":)/.test(json),
  mayRound: (json) => /[\d.]{16}/.test(json),
  mayHaveNonFinite: () => true,
  digest: (algorithm, data) => new Uint8Array(createHash(algorithm).update(data).digest()),
  randomBytes: (count) => new Uint8Array(randomBytes(count)),
  normalizeUrl: (url) => (URL.canParse(url) ? new URL(url).href : undefined),
  parseUrl: (url, base) => (URL.canParse(url, base) ? new URL(url, base) : undefined),
  parseQuery: (query) => [...new URLSearchParams(query)],
  packHeaders: () => undefined,
  unpackHeaders: (packed) => JSON.parse(packed || '[]'),
  placeholder: (name) => `{{secret:${name}}}`,
  findPlaceholder: (text) => /\{\{secret:/.exec(text)?.index,
  abortRequest: () => {},
  exit(text): never {
    throw new Exit(text);
  },
} satisfies Partial<Host>;
