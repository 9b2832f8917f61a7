// Runs in a project, under Vitest or node --test, and reports to test_cases.py.
import { readFileSync, writeFileSync } from 'node:fs';
import { deliver } from 'outboxd/testing';
import { handle, handleBatch } from './plugin.js';

const { test } = await import(process.env.VITEST ? 'vitest' : 'node:test');

test('every case ends in a delivery', { timeout: 120_000 }, async () => {
  const delivered = {};
  for (const [name, given] of Object.entries(JSON.parse(readFileSync('../given.json', 'utf8')))) {
    delivered[name] = await deliver(given.messages ? handleBatch : handle, given);
  }
  writeFileSync('../delivered.json', JSON.stringify(delivered).replace(/"(after|delay)Ms":/g, '"$1_ms":'));
});
