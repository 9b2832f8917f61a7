/** The stages of the libraries that publish through `fromQuery`. Each takes its query function from the guide. */
import type { QueryConnection } from 'outboxd-client';
import type { Transaction as SequelizeTransaction } from 'sequelize';
import type { DataSourceOptions } from 'typeorm';
import { type Database, MYSQL_LOGIN, SQLITE_FILE } from './databases.js';
import { example, load } from './guides.js';
import { byCallbacks, type Connected, type Driver, driver, type InTransaction } from './stage.js';

interface Recipe {
  outbox(...handles: unknown[]): QueryConnection;
  placeOrder(client: unknown, order: number): Promise<void>;
}

const GUIDE = 'publishing-typescript.md';

export const RECIPES: Record<string, Driver> = {
  'TypeORM on pg': typeormDriver('postgres', { type: 'postgres', poolSize: 1 }),
  'TypeORM on mysql2': typeormDriver('mysql', { type: 'mysql', ...MYSQL_LOGIN, username: MYSQL_LOGIN.user, poolSize: 1 }),
  'TypeORM on better-sqlite3': typeormDriver(
    'sqlite',
    { type: 'better-sqlite3', database: SQLITE_FILE },
    { ordered_dispatch: 'On SQLite, a publish waits for one statement before it queues its insert.' },
  ),

  'Sequelize on pg': sequelizeDriver('postgres'),
  'Sequelize on mysql2': sequelizeDriver('mysql'),

  'postgres.js': driver('postgres', async () => {
    const { default: postgres } = await import('postgres');
    const { outbox, placeOrder } = await load<Recipe>(example(GUIDE, 'sql.unsafe'));
    const sql = postgres({ max: 1, transform: postgres.camel, onnotice() {} });
    const transaction: InTransaction = (body) =>
      sql.begin(async (tx) => {
        const run = async (scope: typeof tx, text: string) => scope.unsafe(text);
        return body({
          connection: outbox(tx) as never,
          sql: (text) => run(tx, text),
          transaction: byCallbacks(tx, run, 'savepoint', outbox),
        });
      });
    return { transaction, outside: outbox(sql), close: () => sql.end(), placeOrder: (order) => placeOrder(sql, order) };
  }),
};

function typeormDriver(database: Database, options: DataSourceOptions, lacks: Driver['lacks'] = {}): Driver {
  const connect = async (): Promise<Connected> => {
    const { DataSource, EntitySchema } = await import('typeorm');
    const source = example(GUIDE, 'manager.query').replace(`'postgres'`, `'${database}'`);
    const { outbox, placeOrder } = await load<Recipe>(source);
    const entities = [
      new EntitySchema({ name: 'Order', tableName: 'orders', columns: { id: { type: 'bigint', primary: true } } }),
    ];
    const dataSource = await new DataSource({ ...options, entities }).initialize();
    const run = byCallbacks(dataSource.manager, (manager, sql) => manager.query(sql), 'transaction', outbox);
    // On SQLite, all transactions share a query runner, which still counts one that SQLite has ended by itself.
    const reset = () => Object.assign(dataSource.createQueryRunner(), { transactionDepth: 0, isTransactionActive: false });
    return {
      transaction: database === 'sqlite' ? (body) => Promise.resolve(run(body)).finally(reset) : run,
      outside: outbox(dataSource.manager),
      close: () => dataSource.destroy(),
      placeOrder: (order: number) => placeOrder(dataSource, order),
    };
  };
  return driver(database, connect, lacks);
}

function sequelizeDriver(dialect: 'postgres' | 'mysql'): Driver {
  return driver(dialect, async () => {
    const { DataTypes, Sequelize } = await import('sequelize');
    const { outbox, placeOrder } = await load<Recipe>(example(GUIDE, 'sequelize.query'));
    const login =
      dialect === 'postgres'
        ? { host: String(process.env['PGHOST']), username: 'postgres', database: 'postgres' }
        : { username: MYSQL_LOGIN.user, database: MYSQL_LOGIN.database, dialectOptions: { socketPath: MYSQL_LOGIN.socketPath } };
    const sequelize = new Sequelize({ dialect, ...login, logging: false, pool: { max: 1 } });
    sequelize.define('Order', { id: { type: DataTypes.BIGINT, primaryKey: true } }, { tableName: 'orders', timestamps: false });
    const within =
      (outer: SequelizeTransaction | null): InTransaction =>
      (body) =>
        sequelize.transaction({ transaction: outer }, async (transaction) => {
          const sql = async (text: string) => (await sequelize.query(text, { transaction }))[0];
          return body({ connection: outbox(sequelize, transaction) as never, sql, transaction: within(transaction) });
        });
    return {
      transaction: within(null),
      outside: outbox(sequelize),
      close: () => sequelize.close(),
      placeOrder: (order) => placeOrder(sequelize, order),
    };
  });
}
