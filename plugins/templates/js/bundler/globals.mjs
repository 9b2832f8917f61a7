// Chooses polyfills for the globals that the engine lacks.
import { join } from 'node:path';
import { BUNDLER } from './project.mjs';

/**
 * Each file of globals/ with the text that calls for it. Searching the text also finds uses through an alias of
 * `globalThis`, and a false match only costs some bytes.
 */
const POLYFILLS = {
  'node.ts': /\b(process|global|setImmediate|clearImmediate)\b/,
  'buffer.ts': /\bBuffer\b/,
  'streams.ts':
    /\b(Readable|Writable|Transform|Text(En|De)coder)Stream\b|QueuingStrategy\b|\.stream\(|\.body\b|[{,]body\b[^{}]*}=/,
  'atomics.ts': /\bAtomics\b/,
  'xml.ts': /\b(DOMParser|XMLSerializer)\b/,
  'websocket.ts': /\bWebSocket\b/,
};

/**
 * Returns the files that must run before `code`.
 * @param {string} code without comments and spaces
 */
export function globalsFor(code) {
  return Object.entries(POLYFILLS).flatMap(([file, pattern]) => (pattern.test(code) ? [join(BUNDLER, 'globals', file)] : []));
}
