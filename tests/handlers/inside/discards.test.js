// Runs in a project: which ways to write a failure count as discarding it.
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { findDiscards } from './.outboxd/runtime/discards.ts';

const DISCARDED = [
  'if (a) b(); else o.retry(1);',
  'const a = b\nretry(1)\nc()',
  'a ? retry(1) :\ncancel(2);',
  'void retry(1);',
  'switch (a) { default: retry(1); }',
  'async function f(a: A): Promise<Failure | { a: 1 }> { try { return retry(1); } finally {} }\nawait f(a);',
  'function f<T>(a: T) { return retry(1); }\nf(a);',
  'const f = function () { for (const a of b) { return retry(1); } };\nf();',
  'class A { fail(): Failure { return retry(1); }\nrun() { this.fail(); } }',
  'function f() { return retry(1); }\nawait Promise.all([f(), f()]);',
  'function f() { return retry(1); }\nitems.forEach(f);',
  'await fetch(a).catch(retry);',
  'setTimeout(function () { return retry(1); }, 5);',
];
const USED = [
  'throw a ?\nretry(1) :\ncancel(2);',
  'a[0] ??= retry(1);',
  'a.push(b ? { c } : retry(1));',
  'const a = { b: c ? d : retry(1) };',
  'const a = { b: c ? retry(1) : d };',
  'const a = b as C ?? retry(1); use(a);',
  'const a = [...sendAllToBroker(b, c)]; use(a);',
  'for (const a of sendAllToBroker(b, c)) use(a);',
  'for (;;) if (retry(1)) break;',
  'sendAllToBroker(b, c).forEach(use);',
  'await new Promise((_, reject) => reject(retry(1)));',
  'await a.catch(() => retry(1)).then(use);',
  'export const failure = retry(1);',
  'export const handle = () => retry(1);\nhandle();',
  'function run() { return retry(1); }\nexport { run as handle };\nother.run();',
  'const a = { f: () => retry(1) };\nf();',
  'function f() { return retry(1); }\nif (f()) g();',
  '// retry(1);\nconst a = "; retry(1);", b = `; retry(1);`, c = /; retry(1);/;',
];

test('only a failure that nothing receives is discarded', () => {
  const isDiscarded = (source) => findDiscards([['a.ts', source]]).some((chain) => chain.length === 1);

  assert.deepEqual([...DISCARDED, ...USED].filter(isDiscarded), DISCARDED);
});
