// The two ways to fail, and how to recognise them in what a handler threw or returned.

/** An answer as the contract takes it. */
export type ContractFailure = { tag: 'cancel'; val: string } | { tag: 'retry'; val: { reason: string; afterMs?: number } };

/** An answer to the host that the message was not delivered. It is an error, so that `throw` may take it. */
export class Failure extends Error {
  readonly tag: ContractFailure['tag'];
  readonly val: ContractFailure['val'];

  constructor({ tag, val }: ContractFailure) {
    super(typeof val === 'string' ? val : val.reason);
    this.name = tag;
    this.tag = tag;
    this.val = val;
  }
}

/** The host keeps 8 KiB of a reason, and megabytes of one would end the call as a trap. */
const REASON_LENGTH_MAX = 8192;

/** Gives up: the message is dead, with this text as its error. Throw it. */
export function cancel(reason: unknown): Failure {
  return new Failure({ tag: 'cancel', val: textOf(reason) });
}

/** Tries again after `afterMs` milliseconds, or by the topic's backoff. Throw it. */
export function retry(reason: unknown, afterMs?: number): Failure {
  const isWait = typeof afterMs === 'number' && afterMs >= 0 && afterMs <= Number.MAX_SAFE_INTEGER;
  return new Failure({ tag: 'retry', val: { reason: textOf(reason), afterMs: isWait ? Math.ceil(afterMs) : undefined } });
}

/** The retry for a request that brought no answer, from the error of the contract's `send`. */
export function noAnswer(error: unknown): Failure {
  const { tag, val } = fieldsOf(fieldsOf(error)['payload'] ?? error);
  return retry(`no answer: ${tag ?? error}${val === undefined ? '' : `: ${val}`}`);
}

/** The failure for a message that a broker did not confirm, from the error of the contract's `brokers.send`. */
export function notSent(error: unknown): Failure {
  const { tag, val } = fieldsOf(fieldsOf(error)['payload'] ?? error);
  return (tag === 'refused' ? cancel : retry)(tag === undefined ? error : `${tag}: ${val}`);
}

/** The failure that a value is, or that stands behind an error, as behind one of `fetch`. Such an error keeps its own words. */
export function failureOf(value: unknown): ContractFailure | undefined {
  const { tag, val, cause, payload } = fieldsOf(value);
  const { reason, afterMs } = fieldsOf(val);
  // Also without the class: the contract's own form.
  if (tag === 'cancel') return contract(cancel(val));
  if (tag === 'retry') return contract(retry(reason, afterMs as number | undefined));
  if (!(value instanceof Error)) return undefined;
  if (fieldsOf(payload)['tag'] === 'refused') return contract(notSent(value));
  if (fieldsOf(payload)['tag'] !== undefined) return contract(noAnswer(value));
  const behind = failureOf(cause);
  if (behind?.tag === 'retry') return contract(retry(value, behind.val.afterMs));
  return behind && contract(cancel(value));
}

function contract({ tag, val }: Failure): ContractFailure {
  return { tag, val } as ContractFailure;
}

function textOf(reason: unknown): string {
  const text = reason instanceof Error ? `${reason.name}: ${reason.message}` : String(reason);
  return text.slice(0, REASON_LENGTH_MAX).toWellFormed();
}

function fieldsOf(value: unknown): Record<string, unknown> {
  return typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {};
}
