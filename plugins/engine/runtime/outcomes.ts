// Turns what a handler returned or threw into the message's outcome.
//
// If the handler reports a delivery, this also checks for failures that it overlooked. A discarded `retry` or `cancel` fails the
// call. An unchecked error response or a caught failure is reported to the host, which retries the message.
import type { Message } from 'outboxd';
import type { Outcome } from './batches.ts';
import { outcomesOf } from './batches.ts';
import type { Chain, Fates } from './discards.ts';
import type { Ending } from './event_loop.ts';
import { host, state } from './host.ts';
import { returnedText, thrownText } from './mistakes.ts';
import { framesOf, frameText, traceOf } from './places.ts';
import { failureOf } from './sdk/failures.ts';

/** Resets the state of the call. `messageId` is empty in a batch. */
export function beginCall(messageId: string, messages: Message[]): void {
  state.messageId = messageId;
  state.messages = messages;
  state.failures = undefined;
  state.failuresHandled = 0;
  state.unchecked = undefined;
  state.hasWritten = false;
  state.decimals = undefined;
}

export function outcomeOfOne(ending: Ending, fates: Fates | undefined): Outcome {
  if ('error' in ending) return failureOf(ending.error) ?? host.exit(thrownText(ending.error, 'handle'));
  const { returned } = ending;
  if (returned !== undefined && returned !== null) return failureOf(returned) ?? host.exit(returnedText(returned));
  checkDelivery(fates, 'all');
  return undefined;
}

export function outcomesOfBatch(ending: Ending, count: number, fates: Fates | undefined): Outcome[] {
  const outcomes = outcomesOf(ending, count);
  if (outcomes.includes(undefined)) checkDelivery(fates, outcomes.some(Boolean) ? 'some' : 'all');
  return outcomes;
}

function checkDelivery(fates: Fates | undefined, delivered: 'all' | 'some'): void {
  const discarded = fates && state.failures?.find((failure) => wasCreatedAt(fates.discarded, failure));
  if (discarded) {
    const call = `${discarded.name}(${JSON.stringify(discarded.message.slice(0, 200))})`;
    const places = ownFrames(discarded).slice(0, 3).map(frameText);
    host.exit([`${call} was discarded: throw it, or return it from the handler`, ...places].join('\n    at '));
  }
  // If some messages of a batch have failed, the handler has passed a failure on.
  const oversight = ignoredResponse() ?? (delivered === 'all' ? caughtFailure(fates) : undefined);
  if (oversight) host.log('error', 'outboxd:warning', oversight);
}

/** A read counts only in a call without writes, where it must be the delivery, as with a gateway that takes GET. */
function ignoredResponse(): string | undefined {
  const ignored = state.unchecked && [...state.unchecked.values()].find(({ isWrite }) => isWrite || !state.hasWritten);
  return ignored && `the handler ignored ${ignored.result}: check the response's status`;
}

/** Describes a failure that was thrown and caught. A `cancel` counts too, or a message that was given up would be delivered. */
function caughtFailure(fates: Fates | undefined): string | undefined {
  const caught = fates && state.failures?.slice(state.failuresHandled).find((failure) => wasCreatedAt(fates.thrown, failure));
  if (!caught) return undefined;
  const [place] = ownFrames(caught).map(frameText);
  return `the handler caught its own ${caught.name}(…) from ${place}: throw it again, or don't throw it if that work is optional`;
}

function ownFrames(failure: Error): ReturnType<typeof framesOf> {
  return framesOf(traceOf(failure)).filter((frame) => !frame.isLibrary);
}

/** Returns whether the failure's stack trace matches one of the chains of calls. */
function wasCreatedAt(chains: Chain[], failure: Error): boolean {
  const frames = chains.length > 0 ? ownFrames(failure) : [];
  return chains.some((chain) =>
    chain.every(({ file, first, last }, at) => {
      const frame = frames[at];
      return frame?.file === file && first <= frame.line && frame.line <= last;
    }),
  );
}
