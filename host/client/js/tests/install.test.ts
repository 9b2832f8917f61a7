/** The package installs outside the checkout: from the file that `npm pack` builds, and from a git URL. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, test } from 'node:test';
import { promisify } from 'node:util';

const REPOSITORY = String(process.env['REPOSITORY']);
const folder = mkdtempSync(join(tmpdir(), 'outboxd-install-'));
after(() => rmSync(folder, { recursive: true }));

/** Without the test's compiler in `PATH` or a git hook's variables, as for a user. */
const env = {
  ...Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith('GIT_'))),
  PATH: String(process.env['PATH']).replaceAll(/[^:]*node_modules[^:]*:/g, ''),
  npm_config_audit: 'false',
  npm_config_prefer_offline: 'true',
  npm_config_update_notifier: 'false',
};

async function run(cwd: string, program: string, ...args: string[]): Promise<string> {
  return (await promisify(execFile)(program, args, { cwd, env, timeout: 300_000 })).stdout;
}

/** A repository with the working tree's client and top-level files, so that uncommitted changes are tested too. */
async function gitUrl(): Promise<string> {
  const clone = join(folder, 'outboxd');
  const listed = await run(
    REPOSITORY,
    'git',
    'ls-files',
    '-z',
    '--cached',
    '--others',
    '--exclude-standard',
    ':(glob)*',
    'host/client',
  );
  for (const file of listed.split('\0').filter((each) => each && existsSync(join(REPOSITORY, each))))
    cpSync(join(REPOSITORY, file), join(clone, file));
  await run(clone, 'git', 'init');
  await run(clone, 'git', 'add', '.');
  await run(
    clone,
    'git',
    '-c',
    'user.name=test',
    '-c',
    'user.email=test@localhost',
    'commit',
    '--no-gpg-sign',
    '--message',
    'test',
  );
  return `git+file://${clone}`;
}

const APPLICATION = `
import { fromQuery, publish } from 'outboxd-client';
import { createOutbox } from 'outboxd-client/testing';

const connection = fromQuery('postgres', (sql) => (sql.startsWith('do ') && console.log(sql.includes('create table')), []));
createOutbox(connection).then(() => console.log(typeof publish));
`;

const SOURCES = { 'a built file': async () => String(process.env['PACKAGE_FILE']), 'a git URL': gitUrl };

describe('the package installs', { concurrency: true }, () => {
  for (const [name, source] of Object.entries(SOURCES)) {
    test(`from ${name}, with types and without dependencies`, async () => {
      const project = join(folder, name.replaceAll(' ', '-'));
      mkdirSync(project);
      writeFileSync(join(project, 'package.json'), '{}');
      for (const file of ['esm.mts', 'commonjs.cts']) writeFileSync(join(project, file), APPLICATION);

      await run(project, 'npm', 'install', await source());

      const lock = JSON.parse(readFileSync(join(project, 'package-lock.json'), 'utf8'));
      assert.deepEqual(Object.keys(lock.packages), ['', 'node_modules/outboxd-client']);
      const tsc = join(process.cwd(), '../../node_modules/.bin/tsc');
      await run(project, tsc, '--strict', '--module', 'nodenext', 'esm.mts', 'commonjs.cts');
      for (const file of ['esm.mjs', 'commonjs.cjs'])
        assert.equal(await run(project, process.execPath, file), 'true\nfunction\n');
      // As Jest and older compilers do, these accept no ES module in CommonJS.
      await run(project, tsc, '--strict', '--module', 'node16', 'commonjs.cts');
      assert.equal(await run(project, process.execPath, '--no-experimental-require-module', 'commonjs.cjs'), 'true\nfunction\n');
    });
  }
});

test("the repository's package.json describes the same package as the client's", () => {
  const read = (path: string) => JSON.parse(readFileSync(join(REPOSITORY, path), 'utf8').replaceAll('./host/client/js/', './'));
  const [root, client] = [read('package.json'), read('host/client/js/package.json')];

  for (const field of Object.keys(client).filter((name) => !['type', 'files', 'scripts'].includes(name))) {
    assert.deepEqual(root[field], client[field], field);
  }
});
