/** With the configuration from the guide, the migration tools of Drizzle and Prisma create the application's table and keep the outbox. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { cpSync, mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { describe, type TestContext, test } from 'node:test';
import { promisify } from 'node:util';
import BetterSqlite3 from 'better-sqlite3';
import mysql from 'mysql2/promise';
import { createOutbox } from 'outboxd-client/testing';
import pg from 'pg';
import { administer, type Database, firstColumn, MYSQL_OWNER_LOGIN } from './databases.js';
import { example } from './guides.js';

const GUIDE = 'migrations.md';
const MODULES = resolve('../../node_modules');
const OTHER_VERSIONS = String(process.env['OTHER_VERSIONS']);

interface Project {
  name: string;
  write(file: string, text: string): void;
  /** Runs a tool, and returns its output. */
  run(script: string, ...args: string[]): Promise<string>;
  /** The names of the database's tables, views and sequences. */
  objects(): Promise<string[]>;
}

/** A folder whose tools come from `modules`, and a database of its own that contains an outbox. */
async function project(context: TestContext, database: Database, modules: string, hasOwnSchema = false): Promise<Project> {
  const name = `p${randomUUID().slice(0, 8)}`;
  const cwd = resolve(name);
  mkdirSync(cwd);
  context.after(() => rmSync(cwd, { recursive: true }));
  symlinkSync(modules, join(cwd, 'node_modules'));
  const { connection, url, names } = await createDatabase(context, database, name);
  if (hasOwnSchema) await (connection as pg.Pool).query(`create schema ${name}_own`);
  await createOutbox(connection, { table: hasOwnSchema ? `${name}_own.outbox` : 'outbox' });
  const options = { cwd, env: { ...process.env, DATABASE_URL: url, PGDATABASE: name }, timeout: 120_000 };
  return {
    name,
    write: (file, text) => writeFileSync(join(cwd, file), text),
    async run(script, ...args) {
      const { stdout, stderr } = await promisify(execFile)(process.execPath, [script, ...args], options);
      return stdout + stderr;
    },
    objects: async () =>
      firstColumn(await names())
        .map(String)
        .toSorted(),
  };
}

async function createDatabase(context: TestContext, database: Database, name: string) {
  if (database === 'sqlite') {
    const url = resolve(name, 'shop.db');
    const connection = new BetterSqlite3(url);
    context.after(() => connection.close());
    return {
      connection,
      url,
      names: () => connection.prepare(`select name from sqlite_master where name not like 'sqlite%'`).all(),
    };
  }
  await administer(database, `create database ${name}`);
  if (database === 'mysql') {
    const connection = mysql.createPool({ ...MYSQL_OWNER_LOGIN, database: name });
    context.after(() => connection.end());
    const list = `select table_name from information_schema.tables where table_schema like '${name}%'`;
    const url = `mysql://root@localhost/${name}?socketPath=${MYSQL_OWNER_LOGIN.socketPath}`;
    return { connection, url, names: async () => (await connection.query(list))[0] };
  }
  const connection = new pg.Pool({ database: name });
  context.after(() => connection.end());
  const list = `select relname from pg_class where relkind in ('r', 'S') and relname !~ '^(pg|sql|_prisma)_'`;
  return { connection, url: `postgres:///${name}`, names: async () => (await connection.query(list)).rows };
}

/** Asserts that a tool adds the table `orders`, changes no other, and reports no error. */
async function assertAddsOrders(shop: Project, script: string, ...args: string[]): Promise<void> {
  const before = await shop.objects();

  const output = await shop.run(script, ...args);

  assert.deepEqual(await shop.objects(), [...before, 'orders'].toSorted(), output);
  // drizzle-kit 0.x exits with 0 after an error.
  assert.doesNotMatch(output, /error|drop /i);
}

const DRIZZLE = {
  postgres: { dialect: 'postgresql', table: `import { integer, pgTable as table } from 'drizzle-orm/pg-core';` },
  mysql: { dialect: 'mysql', table: `import { int as integer, mysqlTable as table } from 'drizzle-orm/mysql-core';` },
  sqlite: { dialect: 'sqlite', table: `import { integer, sqliteTable as table } from 'drizzle-orm/sqlite-core';` },
};

describe('migration tools', { concurrency: 2 }, () => {
  for (const [version, modules] of Object.entries({ '0.x': MODULES, '1.x': OTHER_VERSIONS })) {
    const push = (shop: Project, database: Database, config: string, more = '') => {
      const { dialect, table } = DRIZZLE[database];
      shop.write('drizzle.config.ts', config.replace(`'postgresql'`, `'${dialect}'`));
      shop.write('schema.ts', `${more}${table} export const orders = table('orders', { id: integer().primaryKey() });`);
      return assertAddsOrders(shop, join(modules, '.bin/drizzle-kit'), 'push', '--force', '--verbose');
    };

    for (const database of ['postgres', 'mysql', 'sqlite'] as const) {
      // 0.x crashes on the check constraints of a MySQL table that is filtered out.
      if (version === '0.x' && database === 'mysql') continue;
      test(`drizzle-kit ${version} push keeps the outbox: ${database}`, async (context) => {
        const sequences = database === 'postgres' ? example(GUIDE, 'pgSequence') : '';

        await push(await project(context, database, modules), database, example(GUIDE, 'tablesFilter'), sequences);
      });
    }

    // 1.x manages all schemas of PostgreSQL by default, and 0.x needs this on MySQL.
    const database = version === '0.x' ? 'mysql' : 'postgres';
    test(`drizzle-kit ${version} push keeps an outbox in another schema: ${database}`, async (context) => {
      const config = example(GUIDE, 'tablesFilter').replace(
        /tablesFilter.*/,
        database === 'postgres' ? `schemaFilter: ['public'],` : '',
      );

      await push(await project(context, database, modules, true), database, config);
    });
  }

  /** Prisma 7 migrates only with an engine that is downloaded separately. Prisma 6 includes that engine as WebAssembly. */
  const prisma6 = join(OTHER_VERSIONS, 'prisma/build/index.js');

  async function prismaProject(context: TestContext, database: 'postgres' | 'sqlite'): Promise<Project> {
    const shop = await project(context, database, MODULES);
    const config = example(GUIDE, 'externalTables');
    const [provider, url] = database === 'postgres' ? ['postgresql', 'postgresql://'] : ['sqlite', 'file:shop.db'];
    shop.write('guide.config.ts', database === 'postgres' ? config : config.replace(/\.map\(.*\)/, ''));
    cpSync('prisma-engine.js', join(shop.name, 'prisma-engine.js'));
    shop.write(
      'prisma.config.ts',
      `import guide from './guide.config.ts';
      import { withWasmEngine } from './prisma-engine.js';
      export default withWasmEngine(guide, '${database}');`,
    );
    shop.write(
      'schema.prisma',
      `datasource db {\n provider = "${provider}"\n url = "${url}"\n}\nmodel orders {\n id Int @id\n}\n`,
    );
    return shop;
  }

  test('prisma migrate dev keeps the outbox: postgres', async (context) => {
    const shop = await prismaProject(context, 'postgres');
    await administer('postgres', `create database ${shop.name}_shadow`);

    await assertAddsOrders(shop, prisma6, 'migrate', 'dev', '--name', 'orders', '--skip-generate');
  });

  for (const database of ['postgres', 'sqlite'] as const) {
    test(`prisma db push keeps the outbox: ${database}`, async (context) => {
      await assertAddsOrders(await prismaProject(context, database), prisma6, 'db', 'push', '--skip-generate');
    });
  }

  test('Prisma 7 accepts the configuration', async (context) => {
    const shop = await project(context, 'sqlite', MODULES);
    shop.write('prisma.config.ts', example(GUIDE, 'externalTables'));
    shop.write('schema.prisma', 'datasource db {\n provider = "postgresql"\n}\n');

    assert.match(await shop.run(join(MODULES, 'prisma/build/index.js'), 'validate'), /is valid.*Loaded Prisma config/s);
  });
});
