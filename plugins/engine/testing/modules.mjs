// The source of the modules that a relay provides, for the module loaders of test runners.
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

export const ENTRY = fileURLToPath(new URL('./deliver.ts', import.meta.url));
export const PROVIDED = /^(outboxd$|outboxd[:/]|wasi:)/;
export const TEXT_FILE = /\.(txt|html|md|csv|sql|xml)$/;

const declarations = readFileSync(new URL('../outboxd.d.ts', import.meta.url), 'utf8').split('\ndeclare module ');

/**
 * @param {string} name
 * @param {string} entry `ENTRY`, as the loader imports it
 * @returns {string}
 */
export function providedModule(name, entry) {
  const unversioned = name.includes('@') ? name.replace(/@.*/, '@') : `${name}'`;
  const declared = declarations.find((text) => text.startsWith(`'${unversioned}`));
  if (!declared) throw new Error(`a relay has no module "${name}": see outboxd.d.ts`);
  const functions = declared.match(/(?<=export function )\w+/g);
  return `import { modules } from ${JSON.stringify(entry)}; export const { ${functions} } = modules.get(${JSON.stringify(name)});`;
}

/**
 * @param {string} file JSON or text
 * @returns {string}
 */
export function dataModule(file) {
  const text = JSON.stringify(readFileSync(file, 'utf8').replace(/^\ufeff/, ''));
  return `export default ${file.endsWith('.json') ? `JSON.parse(${text})` : text};`;
}
