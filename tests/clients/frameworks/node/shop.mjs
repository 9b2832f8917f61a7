// Places an order with the TypeScript guides' code and their timeouts. Usage: shop.mjs DRIVER URL TABLE ORDER
import { readFileSync, writeFileSync } from 'node:fs';
import { publish } from 'outboxd-client';

const [driver, url, table] = process.argv.slice(2);
const order = Number(process.argv[5]);

/** Imports the block of guides.md that contains `marker`. */
function example(marker) {
  const blocks = [...readFileSync('guides.md', 'utf8').matchAll(/```javascript\n(.*?)```/gs)].map((match) => match[1]);
  const source = blocks.find((block) => block.includes(marker));
  const file = new URL(`${marker.replace(/\W/g, '-')}.mjs`, import.meta.url);
  writeFileSync(
    file,
    source.replace(/'orders\.created', \{ order \}.*\)/, `'orders.created', { order }, { table: '${table}' })`),
  );
  return import(file);
}

const place = async (marker, client) => (await example(marker)).placeOrder(client, order);
const pool = async (marker) => (await example(marker)).createPool(url);
const announce = (connection) => publish(connection, 'orders.created', { order }, { table });

async function sequelize() {
  const { DataTypes, Sequelize } = await import('sequelize');
  const database = new Sequelize(url.split('?')[0], { logging: false });
  database.define('Order', { id: { type: DataTypes.BIGINT, primaryKey: true } }, { tableName: 'orders', timestamps: false });
  return database;
}

async function typeorm() {
  const { DataSource, EntitySchema } = await import('typeorm');
  const entities = [new EntitySchema({ name: 'Order', tableName: 'orders', columns: { id: { type: 'bigint', primary: true } } })];
  return new DataSource({ type: 'postgres', url, entities }).initialize();
}

const drivers = {
  pg: async () => place('client of pg', await (await pool('pg.Pool')).connect()),
  mysql2: async () => place('connection of mysql2', await (await pool('mysql.createPool')).getConnection()),
  async drizzle() {
    const { drizzle } = await import('drizzle-orm/node-postgres');
    await place('database of Drizzle', drizzle(await pool('pg.Pool')));
  },
  async kysely() {
    const { Kysely, PostgresDialect } = await import('kysely');
    await place('instance of Kysely', new Kysely({ dialect: new PostgresDialect({ pool: await pool('pg.Pool') }) }));
  },
  knex: async () => place('instance of Knex', (await import('knex')).default({ client: 'pg', connection: url })),
  'postgres.js': async () => place('sql.unsafe', (await import('postgres')).default(url, { prepare: false })),
  sequelize: async () => place('sequelize.query', await sequelize()),
  async 'sequelize-hook'() {
    const { outbox } = await example('sequelize.query');
    const database = await sequelize();
    database.models.Order.afterCreate((_order, options) => announce(outbox(database, options.transaction)));
    await database.transaction((transaction) => database.models.Order.create({ id: order }, { transaction }));
  },
  typeorm: async () => place('manager.query', await typeorm()),
  async 'typeorm-subscriber'() {
    const { outbox } = await example('manager.query');
    const source = await typeorm();
    source.subscribers.push({ afterInsert: (event) => announce(outbox(event.manager)) });
    await source.transaction((manager) => manager.insert('Order', { id: order }));
  },
};

await drivers[driver]();
process.exit();
