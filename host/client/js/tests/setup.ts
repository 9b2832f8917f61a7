/** Creates the application's tables. It runs once, since test files run in parallel. */
import { administer } from './databases.js';
import { SUITE } from './scenarios.js';

for (const database of ['postgres', 'mysql', 'sqlite'] as const) {
  await administer(database, 'create table if not exists orders (id bigint primary key)');
  await administer(database, SUITE.setup[database]);
}
