// Turns what a handler returned or threw into the message's outcome.
//
// After a success, a discarded `retry` or `cancel` fails the call. Other failures that the handler may have overlooked are only
// reported. The host decides about those, since it knows which writes were accepted.
import type { Message } from 'outboxd';
import type { Outcome } from './batches.ts';
import { outcomesOf } from './batches.ts';
import type { Chain } from './discards.ts';
import type { Ending } from './event_loop.ts';
import { host, refuse, state } from './host.ts';
import { exitFor, returnedText } from './mistakes.ts';
import { framesOf, frameText, traceOf } from './places.ts';
import { failureOf } from './sdk/failures.ts';

const REPORTS_MAX = 100;

/** Resets the state of the call. `messageId` is empty in a batch. */
export function beginCall(messageId: string, messages: Message[]): void {
  state.messageId = messageId;
  state.messages = messages;
  state.failures = undefined;
  state.pendingRetry = undefined;
  state.unread = undefined;
  state.hasWriteError = false;
  state.hasPublished = false;
  state.reportable = undefined;
  state.decimals = undefined;
  state.bigintField = undefined;
  state.lastJson = undefined;
}

export function outcomeOfOne(ending: Ending, discarded: Chain[]): Outcome {
  if ('error' in ending) return failureOf(ending.error) ?? exitFor(ending.error, 'handle');
  const { returned, unhandled } = ending;
  for (const error of unhandled) if (!state.reportable?.has(error)) return outcomeOfOne({ error }, discarded);
  if (returned !== undefined && returned !== null) return failureOf(returned) ?? refuse(returnedText(returned));
  checkDelivery(discarded, 'all');
  for (const error of unhandled.slice(0, REPORTS_MAX)) report(state.reportable?.get(error) as string);
  return undefined;
}

export function outcomesOfBatch(ending: Ending, count: number, discarded: Chain[]): Outcome[] {
  // An error that nothing awaited may belong to any of the messages.
  const hasUnhandled = 'unhandled' in ending && ending.unhandled.length > 0;
  const outcomes = outcomesOf(hasUnhandled ? { error: ending.unhandled[0] } : ending, count);
  if (outcomes.includes(undefined)) checkDelivery(discarded, outcomes.some(Boolean) ? 'some' : 'all');
  return outcomes;
}

function checkDelivery(discarded: Chain[], delivered: 'all' | 'some'): void {
  const failure = state.failures?.find((each) => wasCreatedAt(discarded, each));
  if (failure) {
    const call = `${failure.name}(${JSON.stringify(failure.message.slice(0, 200))})`;
    const places = ownFrames(failure).slice(0, 3).map(frameText);
    refuse([`${call} was discarded: throw it, or return it from the handler`, ...places].join('\n    at '));
  }
  if (state.unread) {
    // The host would take a read's report for that of a write with the same status.
    if (state.hasWriteError) state.unread.delete(state.unreadRead as object);
    for (const result of state.unread.values().take(REPORTS_MAX))
      report(`the handler ignored ${result}: check the response's status`);
  }
  // A follow-up, or a failure of another message in the batch, shows that the handler has dealt with its retry.
  if (state.pendingRetry && !state.hasPublished && delivered === 'all') {
    const [place = 'a library'] = ownFrames(state.pendingRetry).map(frameText);
    report(`the handler swallowed its own retry(…) from ${place}: throw it, or don't create it if that work is optional`);
  }
}

function report(text: string): void {
  host.log('error', 'outboxd:warning', text);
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
