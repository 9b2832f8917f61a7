/**
 * `publish` writes a message for outboxd in the caller's own open transaction: the message is delivered if that commits.
 *
 * @module
 */
import { adapterOf } from './adapters/index.js';
import type { AsyncConnection, SyncConnection } from './connections.js';
import { Plan, type Published } from './flow.js';
import { type MessageOptions, type NewMessage, PAYLOAD_BYTES_MAX_DEFAULT } from './message.js';
import { withTableAdvice } from './missing-table.js';
import { checkOptions, MESSAGE_OPTIONS, OUTBOX_OPTIONS, type OutboxOptions } from './options.js';

export { fromQuery } from './adapters/query-function.js';
export { type Cancelled, type CancelOptions, cancel, cancelId } from './cancel.js';
export type {
  AsyncConnection,
  BetterSqlite3Database,
  DrizzlePgTransaction,
  DrizzleSqliteTransaction,
  KnexTransaction,
  KyselyTransaction,
  Mysql2CallbackConnection,
  Mysql2Connection,
  NodeSqliteDatabase,
  PgClient,
  PrismaTransaction,
  QueryConnection,
  QueryFunction,
  SyncConnection,
} from './connections.js';
export * as endpoints from './endpoints.js';
export { DedupKeyUnsettled, EndpointNotFound, Invalid, InvalidEndpoint, PublishError } from './errors.js';
export type { Published } from './flow.js';
export { type MessageOptions, type NewMessage, PAYLOAD_BYTES_MAX_DEFAULT } from './message.js';
export type { OutboxOptions } from './options.js';
export type { Encode } from './payload.js';
export { type ReplaceOptions, replace } from './replace.js';
export { type Database, outboxTables } from './table.js';

export type PublishOptions = MessageOptions & OutboxOptions;

/**
 * Publishes one message in the open transaction of a connection. Returns a promise, except with better-sqlite3 and node:sqlite.
 */
export function publish(connection: SyncConnection, topic: string, payload: unknown, options?: PublishOptions): Published;
export function publish(
  connection: AsyncConnection,
  topic: string,
  payload: unknown,
  options?: PublishOptions,
): Promise<Published>;
export function publish(
  connection: SyncConnection | AsyncConnection,
  topic: string,
  payload: unknown,
  options: PublishOptions = {},
): Published | Promise<Published> {
  checkOptions('publish', options, [...MESSAGE_OPTIONS, ...OUTBOX_OPTIONS]);
  const published = publishAll(connection, [{ ...options, topic, payload }], options);
  return Array.isArray(published) ? first(published) : published.then(first);
}

/** Publishes messages in their order, and returns the results in the same order. All are checked before the first is written. */
export function publishMany(connection: SyncConnection, messages: Iterable<NewMessage>, options?: OutboxOptions): Published[];
export function publishMany(
  connection: AsyncConnection,
  messages: Iterable<NewMessage>,
  options?: OutboxOptions,
): Promise<Published[]>;
export function publishMany(
  connection: SyncConnection | AsyncConnection,
  messages: Iterable<NewMessage>,
  options: OutboxOptions = {},
): Published[] | Promise<Published[]> {
  const list = [...messages];
  const fields = ['topic', 'payload', ...MESSAGE_OPTIONS];
  checkOptions('publishMany', options, OUTBOX_OPTIONS);
  for (const message of list) checkOptions('a message of publishMany', message, fields);
  return publishAll(connection, list, options);
}

function publishAll(connection: unknown, messages: NewMessage[], options: OutboxOptions): Published[] | Promise<Published[]> {
  const plan = new Plan(messages, options.table ?? 'outbox', options.payloadMax ?? PAYLOAD_BYTES_MAX_DEFAULT, options.encode);
  const adapter = adapterOf(connection);
  return withTableAdvice(plan.table, () => adapter.publish(plan));
}

function first(published: Published[]): Published {
  return published[0] as Published;
}
