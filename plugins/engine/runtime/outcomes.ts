// Turns the way that a call ended into its outcome, and checks a delivery for failures that the handler overlooked.
import type { Outcome } from './batches.ts';
import { outcomesOf } from './batches.ts';
import type { Discard } from './discards.ts';
import type { Ending } from './event_loop.ts';
import { host, state, warn } from './host.ts';
import { returnedText, thrownText } from './mistakes.ts';
import type { Place } from './places.ts';
import { framesOf, frameText, traceOf } from './places.ts';
import { failureOf } from './sdk/failures.ts';

/** `messageId` is empty in a batch. */
export function beginCall(messageId: string): void {
  state.messageId = messageId;
  state.failures = undefined;
  state.unchecked = undefined;
}

export function outcomeOfOne(ending: Ending, discards: Discard[] | undefined): Outcome {
  if ('error' in ending) return failureOf(ending.error) ?? host.exit(thrownText(ending.error, 'handle'));
  const { returned } = ending;
  if (returned !== undefined && returned !== null) return failureOf(returned) ?? host.exit(returnedText(returned));
  if (discards || state.unchecked) checkDelivery(discards);
  return undefined;
}

export function outcomesOfBatch(ending: Ending, count: number, discards: Discard[] | undefined): Outcome[] {
  const outcomes = outcomesOf(ending, count);
  if (outcomes.includes(undefined)) checkDelivery(discards);
  return outcomes;
}

function checkDelivery(discards: Discard[] | undefined): void {
  for (const failure of (discards && state.failures) ?? []) {
    const frames = framesOf(traceOf(failure)).filter((frame) => !frame.isLibrary);
    if (!discards?.some((discard) => isReached(discard, frames))) continue;
    const text = `${failure.name}(${JSON.stringify(failure.message.slice(0, 200))}) was discarded: throw it, or return it from the handler`;
    host.exit([text, ...frames.slice(0, 3).map(frameText)].join('\n    at '));
  }
  const [response] = state.unchecked?.values() ?? [];
  if (response) warn(`the handler ignored ${response}, so the message counts as delivered: check the response's status`);
}

function isReached(discard: Discard, frames: Place[]): boolean {
  return discard.every(({ file, first, last }, at) => {
    const frame = frames[at];
    return frame?.file === file && first <= frame.line && frame.line <= last;
  });
}
