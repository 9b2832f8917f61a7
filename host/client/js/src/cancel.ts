/** Cancels messages in the caller's transaction. */
import type { AsyncConnection, SyncConnection } from './connections.js';
import { Invalid } from './errors.js';
import { checkId, checkText } from './message.js';
import { checkOptions } from './options.js';
import { callRoutine } from './routines.js';

/** The messages that a cancel found. Each is counted once, and none gets a new attempt after the commit. */
export interface Cancelled {
  /** Deleted before their first attempt. */
  cancelled: number;
  /** Deleted while they waited for a retry. An earlier attempt may have reached the target. */
  attempted: number;
  /** Claimed by a relay. That attempt continues and may succeed. */
  inFlight: number;
}

export interface CancelOptions {
  /** The outbox table, written as in outboxd's configuration. Default: `outbox`. */
  table?: string | undefined;
}

/** Cancels the unfinished messages of a topic and key, and their fan-out copies, in the open transaction. */
export function cancel(connection: SyncConnection, topic: string, key: string, options?: CancelOptions): Cancelled;
export function cancel(connection: AsyncConnection, topic: string, key: string, options?: CancelOptions): Promise<Cancelled>;
export function cancel(
  connection: object,
  topic: string,
  key: string,
  options: CancelOptions = {},
): Cancelled | Promise<Cancelled> {
  checkOptions('cancel', options, ['table']);
  if (topic === '') throw new Invalid('the topic is empty');
  const values = { topic: checkText('topic', topic), key: checkText('key', key) };
  return callRoutine(connection, options.table ?? 'outbox', 'cancel', values, parse);
}

/** Cancels one message, or its fan-out copies if it was copied already, in the open transaction. */
export function cancelId(connection: SyncConnection, id: string, options?: CancelOptions): Cancelled;
export function cancelId(connection: AsyncConnection, id: string, options?: CancelOptions): Promise<Cancelled>;
export function cancelId(connection: object, id: string, options: CancelOptions = {}): Cancelled | Promise<Cancelled> {
  checkOptions('cancelId', options, ['table']);
  return callRoutine(connection, options.table ?? 'outbox', 'cancel_id', { id: checkId(id) }, parse);
}

function parse(counts: string): Cancelled {
  const [cancelled = 0, attempted = 0, inFlight = 0] = counts.split(',').map(Number);
  return { cancelled, attempted, inFlight };
}
