// Writes the statements for createOutbox into the built package. A module, unlike a JSON file, loads in every bundler and test runner.
import { readFileSync, writeFileSync } from 'node:fs';

const { postgres, mysql, sqlite } = JSON.parse(
  readFileSync(new URL('../python/outboxd_client/schema.json', import.meta.url), 'utf8'),
);
const schema = JSON.stringify({ postgres, mysql, sqlite });
const write = (path, text) => writeFileSync(new URL(`dist/${path}`, import.meta.url), `${text}\n`);
write('testing/schema.js', `export const SCHEMA = ${schema};`);
write('commonjs/testing/schema.js', `exports.SCHEMA = ${schema};`);
// Only loaders such as Jest's get this build. Node's `require` loads the ES module, so an application has each error class once.
write('commonjs/package.json', '{ "type": "commonjs" }');
