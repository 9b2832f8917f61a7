/** Publishes a message that supersedes earlier ones ("latest wins"). */
import type { AsyncConnection, SyncConnection } from './connections.js';
import { Invalid } from './errors.js';
import type { Published } from './flow.js';
import { newId } from './ids.js';
import { checked, checkText, type MessageOptions, milliseconds, PAYLOAD_BYTES_MAX_DEFAULT } from './message.js';
import { checkOptions, MESSAGE_OPTIONS, OUTBOX_OPTIONS, type OutboxOptions } from './options.js';
import { callRoutine } from './routines.js';

export interface ReplaceOptions extends Omit<MessageOptions, 'dedupKey' | 'id' | 'tenant'>, OutboxOptions {
  /** The longest that replacements postpone delivery, counted from the first message that was superseded. Milliseconds. */
  maxWaitMs?: number | undefined;
}

/**
 * Publishes a message, and cancels the earlier ones with its topic and replace key. With `delayMs`, this is a debounce. `key` defaults to
 * the replace key. Other publishers of the replace key wait until the transaction ends.
 */
export function replace(
  connection: SyncConnection,
  topic: string,
  replaceKey: string,
  payload: unknown,
  options?: ReplaceOptions,
): Published;
export function replace(
  connection: AsyncConnection,
  topic: string,
  replaceKey: string,
  payload: unknown,
  options?: ReplaceOptions,
): Promise<Published>;
export function replace(
  connection: object,
  topic: string,
  replaceKey: string,
  payload: unknown,
  options: ReplaceOptions & MessageOptions = {},
): Published | Promise<Published> {
  checkOptions('replace', options, [...MESSAGE_OPTIONS, 'maxWaitMs', ...OUTBOX_OPTIONS]);
  if (checkText('replace key', replaceKey) === '') throw new Invalid('the replace key is empty');
  if (options.dedupKey != null) throw new Invalid('a replace key cannot be combined with a dedup key; use one of them');
  if (options.id != null) throw new Invalid('a replace key cannot be combined with an id; each replacement gets a new one');
  if (options.tenant != null) throw new Invalid('outboxd does not support replace on Citus; leave the tenant out');
  const row = checked({ ...options, topic, payload }, newId(), options.payloadMax ?? PAYLOAD_BYTES_MAX_DEFAULT, options.encode);
  const values = {
    topic: row.topic,
    replace_key: replaceKey,
    payload: row.payload,
    key: row.key,
    headers: JSON.stringify(row.headers),
    delay_ms: row.delay_ms,
    max_wait_ms: milliseconds('maxWaitMs', options.maxWaitMs),
    expires_ms: row.expires_ms,
  };
  return callRoutine(
    connection,
    options.table ?? 'outbox',
    'replace',
    values,
    (id): Published => ({ id, insertion: 'inserted' }),
  );
}
