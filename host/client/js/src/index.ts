/**
 * `publish` writes a message for outboxd in the caller's own open transaction: the message is delivered if that commits.
 *
 * @module
 */
import { type AsyncConnection, run, type SyncConnection } from './drivers.js';
import { Plan, type Published } from './flow.js';
import { type MessageOptions, type NewMessage, PAYLOAD_BYTES_MAX_DEFAULT } from './message.js';

export type {
  AsyncConnection,
  BetterSqlite3Database,
  DrizzlePgTransaction,
  DrizzleSqliteTransaction,
  Mysql2CallbackConnection,
  Mysql2Connection,
  NodeSqliteDatabase,
  PgClient,
  PrismaTransaction,
  SyncConnection,
} from './drivers.js';
export { DedupKeyUnsettled, Invalid, PublishError } from './errors.js';
export type { Published } from './flow.js';
export { type MessageOptions, type NewMessage, PAYLOAD_BYTES_MAX_DEFAULT } from './message.js';

export interface OutboxOptions {
  /** The outbox table, written as in outboxd's configuration. Default: `outbox`. */
  table?: string | undefined;
  /** The largest payload, which should be the relay's `payload_max`. Bytes. Default: 1 MiB. */
  payloadMax?: number | undefined;
}

export type PublishOptions = MessageOptions & OutboxOptions;

/**
 * Publishes one message in the open transaction of a connection. The answer is a promise, except for better-sqlite3 and node:sqlite.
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
  const published = publishAll(connection, [{ ...options, topic, payload }], options);
  return Array.isArray(published) ? first(published) : published.then(first);
}

/** Publishes messages in their order, and answers in the same order. All are checked before the first is written. */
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
  return publishAll(connection, messages, options);
}

function publishAll(
  connection: unknown,
  messages: Iterable<NewMessage>,
  options: OutboxOptions,
): Published[] | Promise<Published[]> {
  return run(connection, new Plan(messages, options.table ?? 'outbox', options.payloadMax ?? PAYLOAD_BYTES_MAX_DEFAULT));
}

function first(published: Published[]): Published {
  return published[0] as Published;
}
