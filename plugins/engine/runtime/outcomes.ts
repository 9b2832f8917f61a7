// Turns what a handler returned or threw into the message's outcome.
//
// If the handler reports a delivery, this also checks for failures that it overlooked. A discarded `retry` or `cancel` fails the
// call. An unchecked error response or a caught failure only causes a warning.
import type { Message } from 'outboxd';
import type { Outcome } from './batches.ts';
import { outcomesOf } from './batches.ts';
import type { Chain, Fates } from './discards.ts';
import type { Ending } from './event_loop.ts';
import { host, state } from './host.ts';
import { returnedText, thrownText } from './mistakes.ts';
import { framesOf, frameText, traceOf } from './places.ts';
import { failureOf } from './sdk/failures.ts';

const DELIVERED = 'so the message counts as delivered';

/** Resets the state of the call. `messageId` is empty in a batch. */
export function beginCall(messageId: string, messages: Message[]): void {
  state.messageId = messageId;
  state.messages = messages;
  state.failures = undefined;
  state.failuresHandled = 0;
  state.unchecked = undefined;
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
  const warning = ignoredResponse() ?? (delivered === 'all' ? caughtFailure(fates) : undefined);
  if (warning) host.log('error', 'outboxd:warning', warning);
}

function ignoredResponse(): string | undefined {
  const response = state.unchecked?.values().next().value;
  return response && `the handler ignored ${response}, ${DELIVERED}: check the response's status`;
}

/** Warns of a failure that was thrown and caught. The text omits its reason, since the relay logs each distinct warning. */
function caughtFailure(fates: Fates | undefined): string | undefined {
  const caught = fates && state.failures?.slice(state.failuresHandled).find((failure) => wasCreatedAt(fates.thrown, failure));
  if (!caught) return undefined;
  const [place] = ownFrames(caught).map(frameText);
  return `the handler caught its own ${caught.name}(…) from ${place}, ${DELIVERED}: throw it again`;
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
