/**
 * Test helpers that create the outbox table and check what was published. They do not need the outboxd binary.
 *
 * Each takes what `publish` takes, or a pool or an ORM's own client. It runs in the connection's open transaction if there is one.
 *
 * @module
 */
import { adapterOf } from '../adapters/index.js';
import type { Connection } from '../connections.js';
import { Invalid } from '../errors.js';
import { withTableAdvice } from '../missing-table.js';
import { kind } from '../values.js';
import { create } from './create.js';
import { assertCount, type Expected, expectedFields, matching } from './expected.js';
import { clear, type Message, read } from './messages.js';

export type { Connection } from '../connections.js';
export type { Expected } from './expected.js';
export type { Message } from './messages.js';

export interface TableOptions {
  /** The outbox table, written as in outboxd's configuration. Default: `outbox`. */
  table?: string | undefined;
}

const EXPECTED_OPTIONS = ['payload', 'key', 'headers', 'contentType', 'encode', 'table'];

/** Creates the outbox as `outboxd migrate` does, unless it exists. On MySQL, creating it commits an open transaction. */
export async function createOutbox(connection: Connection, options: TableOptions = {}): Promise<void> {
  checkOptions('createOutbox', options, ['table']);
  await create(adapterOf(connection), options.table ?? 'outbox');
}

/** Deletes all messages and endpoints. */
export async function clearOutbox(connection: Connection, options: TableOptions = {}): Promise<void> {
  checkOptions('clearOutbox', options, ['table']);
  const { table = 'outbox' } = options;
  await withTableAdvice(table, () => clear(adapterOf(connection), table));
}

/** Returns the messages that match the topic and all given options, oldest first and in any state. */
export async function published(
  connection: Connection,
  topic?: string,
  options: Expected & TableOptions = {},
): Promise<Message[]> {
  checkOptions('published', options, EXPECTED_OPTIONS);
  return matching(expectedFields(topic, options), await readAll(connection, options));
}

/** Asserts that exactly `count` messages match (default: 1), and returns the first. */
export async function assertPublished(
  connection: Connection,
  topic: string,
  options: Expected & TableOptions & { count?: number | undefined } = {},
): Promise<Message> {
  checkOptions('assertPublished', options, [...EXPECTED_OPTIONS, 'count']);
  const { count = 1 } = options;
  if (typeof topic !== 'string') throw new Invalid(`the topic is ${kind(topic)}; pass a string`);
  if (!Number.isInteger(count) || count < 1) throw new Invalid(`count is ${count}; pass at least 1, or call assertNotPublished`);
  return assertCount(expectedFields(topic, options), await readAll(connection, options), count)[0] as Message;
}

/** Asserts that no message matches. */
export async function assertNotPublished(
  connection: Connection,
  topic?: string,
  options: Expected & TableOptions = {},
): Promise<void> {
  checkOptions('assertNotPublished', options, EXPECTED_OPTIONS);
  assertCount(expectedFields(topic, options), await readAll(connection, options), 0);
}

function readAll(connection: Connection, { table = 'outbox' }: TableOptions): Promise<Message[]> {
  return withTableAdvice(table, () => read(adapterOf(connection), table));
}

/** An ignored option would let an assertion pass that should fail. */
function checkOptions(helper: string, options: unknown, known: string[]): void {
  const takes = `pass an object with any of ${known.join(', ')}`;
  if (typeof options !== 'object' || options === null)
    throw new Invalid(`the options of ${helper} are ${kind(options)}; ${takes}`);
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new Invalid(`${helper} has no option ${JSON.stringify(unknown)}; ${takes}`);
}
