// Turns the way that `handleBatch` ended into one outcome for each message.
import type { Ending } from './event_loop.ts';
import { host } from './host.ts';
import { shown, thrownText } from './mistakes.ts';
import type { ContractFailure } from './sdk/failures.ts';
import { failureOf, retry } from './sdk/failures.ts';

export type Outcome = ContractFailure | undefined;

const ADVICE = 'return nothing, or an array with undefined, retry(…) or cancel(…) for each message';

/** Returns an empty list if the host should split the batch. A mistake ends the call, which splits it too. */
export function outcomesOf(ending: Ending, count: number): Outcome[] {
  if ('error' in ending) return forAll(thrown(ending.error), count);
  const { returned } = ending;
  if (!Array.isArray(returned)) return forAll(outcomeOf(returned, ''), count);
  if (returned.length !== count) host.exit(`handleBatch returned ${returned.length} outcomes for a batch of ${count}: ${ADVICE}`);
  const entries = Array.from(returned, entryOf);
  // Ending the call would send the delivered messages again.
  const hasDelivered = entries.some((entry) => entry === undefined);
  return entries.map((entry) => {
    if (typeof entry !== 'string') return entry;
    return hasDelivered ? failureOf(retry(entry)) : host.exit(entry);
  });
}

/** Returns one message's outcome, or the text of its unexpected error. The entry may come from `Promise.allSettled`. */
function entryOf(entry: unknown): Outcome | string {
  const failed = (error: unknown) => failureOf(error) ?? thrownText(error, 'handleBatch');
  const settled = Object(entry);
  if (settled.status === 'rejected') return failed(settled.reason);
  const value = settled.status === 'fulfilled' && 'value' in settled ? settled.value : entry;
  return value instanceof Error ? failed(value) : outcomeOf(value, 'an array that contains ');
}

/** A cancel may be meant for one message, as that of `jsonOf` is, and must not dead-letter the others. */
function forAll(outcome: Outcome, count: number): Outcome[] {
  return outcome?.tag === 'cancel' && count > 1 ? [] : new Array(count).fill(outcome);
}

function thrown(error: unknown): ContractFailure {
  return failureOf(error) ?? host.exit(thrownText(error, 'handleBatch'));
}

function outcomeOf(value: unknown, where: string): Outcome {
  if (value === undefined || value === null) return undefined;
  if (value instanceof Error) return thrown(value);
  const advice = value instanceof Promise ? 'pass the array to Promise.allSettled' : ADVICE;
  return failureOf(value) ?? host.exit(`handleBatch returned ${where}${shown(value)}: ${advice}`);
}
