// Turns what `handleBatch` returned or threw into one outcome for each message.
import type { Ending } from './event_loop.ts';
import { refuse } from './host.ts';
import { exitFor, thrownText, valueText } from './mistakes.ts';
import type { ContractFailure } from './sdk/failures.ts';
import { failureOf, retry } from './sdk/failures.ts';

/** A message's failure, or `undefined` if it was delivered. */
export type Outcome = ContractFailure | undefined;

const ADVICE = 'return nothing, or an array with undefined, retry(…) or cancel(…) for each message';

/** Returns an empty list if the host should split the batch. A bug in the handler ends the call, which splits it too. */
export function outcomesOf(ending: Ending, count: number): Outcome[] {
  if ('error' in ending) return forAll(thrown(ending.error), count);
  const { returned } = ending;
  if (!Array.isArray(returned)) return forAll(outcomeOf(returned, ''), count);
  if (returned.length !== count) refuse(`handleBatch returned ${returned.length} outcomes for a batch of ${count}: ${ADVICE}`);
  const entries = Array.from(returned, entryOf);
  // An unexpected error normally ends the call. If some messages were delivered, that would send them again, so it becomes a
  // retry.
  const hasDelivered = entries.some((entry) => entry === undefined);
  return entries.map((entry) => {
    if (!entry || 'tag' in entry) return entry;
    return hasDelivered ? failureOf(retry(thrownText(entry.error, 'handleBatch'))) : thrown(entry.error);
  });
}

/** Returns one message's outcome, or its unexpected error. The entry may come from `Promise.allSettled`. */
function entryOf(entry: unknown): Outcome | { error: unknown } {
  const failed = (error: unknown) => failureOf(error) ?? { error };
  const settled = Object(entry);
  if (settled.status === 'rejected') return failed(settled.reason);
  const value = settled.status === 'fulfilled' && 'value' in settled ? settled.value : entry;
  return value instanceof Error ? failed(value) : outcomeOf(value, 'an array that contains ');
}

/** Applies one outcome to all messages. A cancel may concern only one, as when `jsonOf` fails, so it splits the batch instead. */
function forAll(outcome: Outcome, count: number): Outcome[] {
  return outcome?.tag === 'cancel' && count > 1 ? [] : new Array(count).fill(outcome);
}

function thrown(error: unknown): ContractFailure {
  return failureOf(error) ?? exitFor(error, 'handleBatch');
}

function outcomeOf(value: unknown, where: string): Outcome {
  if (value === undefined || value === null) return undefined;
  if (value instanceof Error) return thrown(value);
  const advice = value instanceof Promise ? 'pass the array to Promise.allSettled' : ADVICE;
  return failureOf(value) ?? refuse(`handleBatch returned ${where}${valueText(value)}: ${advice}`);
}
