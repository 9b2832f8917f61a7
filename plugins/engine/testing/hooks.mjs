// Module hooks for Node.js: the modules of a relay, TypeScript, JSON and text.
import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { dataModule, ENTRY, PROVIDED, providedModule, TEXT_FILE } from './modules.mjs';

const SCHEME = 'outboxd-module:';

/** @type {import('node:module').ResolveHook} */
export async function resolve(specifier, context, next) {
  if (PROVIDED.test(specifier)) return { url: SCHEME + specifier, shortCircuit: true };
  try {
    return await next(specifier, context);
  } catch (error) {
    if (!specifier.startsWith('.')) throw error;
    // A project's bundler completes a file's name.
    const names = ['.ts', '.js', '/index.ts', '/index.js'].map((end) => specifier.replace(/\.js$/, '') + end);
    return next(names.find((name) => existsSync(new URL(name, context.parentURL))) ?? specifier, context);
  }
}

/** @type {import('node:module').LoadHook} */
export async function load(url, context, next) {
  const source = await sourceOf(url);
  return source === undefined ? next(url, context) : { format: 'module', source, shortCircuit: true };
}

/**
 * @param {string} url
 * @returns {Promise<string | undefined>}
 */
async function sourceOf(url) {
  if (url.startsWith(SCHEME)) return providedModule(url.slice(SCHEME.length), pathToFileURL(ENTRY).href);
  if (!url.startsWith('file:')) return undefined;
  const file = fileURLToPath(url);
  if (file.endsWith('.json') || TEXT_FILE.test(file)) return dataModule(file);
  if (!/\.m?ts$/.test(file)) return undefined;
  const options = { loader: 'ts', target: `node${process.versions.node}`, sourcemap: 'inline', sourcefile: url };
  return (await esbuild().transform(readFileSync(file, 'utf8'), options)).code;
}

/** @returns {{ transform(source: string, options: object): Promise<{ code: string }> }} */
function esbuild() {
  try {
    return createRequire(import.meta.url)('esbuild');
  } catch {
    throw new Error('esbuild is missing: run `npm install --save-dev esbuild`');
  }
}
