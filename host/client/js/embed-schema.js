// Writes the statements for createOutbox into the built package. A module, unlike a JSON file, loads in every bundler and test runner.
import { readFileSync, writeFileSync } from 'node:fs';

const { postgres, mysql, sqlite } = JSON.parse(readFileSync(new URL('../python/outboxd_client/schema.json', import.meta.url), 'utf8'));
const source = `export const SCHEMA = ${JSON.stringify({ postgres, mysql, sqlite })};\n`;
writeFileSync(new URL('dist/testing/schema.js', import.meta.url), source);
