// The runtime's entry point. src/lib.rs calls its exports to compile a plugin, load it and deliver messages.
import type { Message } from 'outboxd';
import type { Outcome } from './batches.ts';
import type { Findings, Rejection } from './compile.ts';
import type { Ending } from './event_loop.ts';
import { complete, settle, stopClock, withUnhandled } from './event_loop.ts';
import { host, refuse, state } from './host.ts';
import { thrownText } from './mistakes.ts';
import { beginCall, outcomeOfOne, outcomesOfBatch } from './outcomes.ts';
import { placesOf, useLocator } from './places.ts';
import { checkEarlyReads, earlyReadsHint, hasEarlyReads } from './sdk/environment.ts';
import { completeMessage } from './sdk/incoming.ts';
import { declareModules } from './sdk/modules.ts';
import { SETTING_TYPE } from './sdk/outboxd.ts';
import { locatorOf } from './source_maps.ts';
import { decode } from './web/bytes.ts';
import { defineGlobals } from './web/globals.ts';
import { defineIntl } from './web/intl.ts';
import { interceptStacks } from './web/stack.ts';

export { compile } from './compile.ts';
export { trackRejection } from './event_loop.ts';

/** An object on which a plugin may define its handlers. They are called as its methods. */
interface Owner {
  handle?: unknown;
  handleBatch?: unknown;
}

interface Exports extends Owner {
  handler?: Owner;
  default?: Owner;
}

const NEVER_SETTLES = 'waits for a promise that never settles: nothing is left that could resolve it';

let owner: { handle(message: Message): unknown } | undefined;
let batchOwner: { handleBatch(messages: Message[]): unknown } | undefined;
let findings: Findings = { discarded: [], conditions: [], formatsDates: false, formatsNumbers: false };

defineGlobals();
declareModules();

/** Runs before the plugin's top level. */
export function beginLoad(places: Uint8Array | undefined, json: Uint8Array | undefined, isSnapshot: boolean): void {
  if (places) useLocator(locatorOf(places));
  state.isSnapshot = isSnapshot;
  if (!json) return;
  findings = JSON.parse(decode(json));
  if (findings.formatsDates || findings.formatsNumbers) defineIntl(findings.formatsNumbers);
}

/**
 * Logs the line that was running when the CPU budget ran out. It is called just before QuickJS creates the error that interrupts
 * the plugin, and reads that error's stack trace.
 */
export function reportNextPlace(): void {
  interceptStacks((stack) => {
    const [place] = placesOf(stack);
    if (place) host.log('error', 'outboxd:place', place);
    // Spin until the host ends the call, so that the host itself reports the CPU limit as the reason.
    for (;;);
  });
}

/** Describes an import of a name that its module does not export. */
export function linkFailed(error: unknown): Rejection {
  return { message: thrownText(error, 'the module') };
}

/** Waits for the plugin's top level and finds its handlers. */
export function finishLoad(evaluated: Promise<unknown>, exports: Exports): Rejection | undefined {
  const ending = withUnhandled(settle(() => evaluated));
  if (state.isSnapshot) stopClock();
  state.isSnapshot = false;
  if (!ending) return { message: `the top level ${NEVER_SETTLES}` };
  const errors = 'error' in ending ? [ending.error] : ending.unhandled;
  if (errors.length > 0) return { message: thrownText(errors[0], 'the top level') + earlyReadsHint() };

  const owners = [exports.handler, exports, exports.default];
  batchOwner = owners.find((each) => typeof each?.handleBatch === 'function') as typeof batchOwner;
  const found = owners.find((each) => each?.handle !== undefined);
  state.hasSecondParameter = Object(found?.handle ?? batchOwner?.handleBatch).length > 1;
  if (!found) return batchOwner ? undefined : {};
  if (typeof found.handle !== 'function') {
    const what = found.handle === null ? 'null' : `of type ${typeof found.handle}`;
    return { message: `the exported \`handle\` is ${what}; write: export async function handle(message) { … }` };
  }
  owner = found as typeof owner;
  return undefined;
}

export function handle(message: Message): Outcome {
  completeMessage(message);
  if (!owner) return callBatch([message], message.id)[0];
  const ending = runHandler('handle', message.id, [message], () => owner?.handle(message));
  return outcomeOfOne(ending, findings.discarded);
}

/** The host also calls this when it loads a plugin that has `false` among its settings. A snapshot can't check them earlier. */
export function acceptsBatches(): boolean {
  for (const [name, place] of findings.conditions) {
    if (host.setting(name) === 'false' && host.setting(SETTING_TYPE + name) === 'boolean')
      refuse(`${place}: the setting "${name}" is the string "false", which counts as true: write typedSetting('${name}')`);
  }
  return batchOwner !== undefined;
}

export function handleBatch(messages: Message[]): Outcome[] {
  messages.forEach(completeMessage);
  return callBatch(messages, '');
}

function callBatch(messages: Message[], messageId: string): Outcome[] {
  const found = batchOwner ?? host.exit('the plugin exports no `handleBatch`');
  // Outcomes are matched by position, so a handler that sorted the array in place would fail the wrong messages.
  const ending = runHandler('handleBatch', messageId, messages, () => found.handleBatch(Object.freeze(messages) as Message[]));
  return outcomesOfBatch(ending, messages.length, findings.discarded);
}

/** Calls a handler, and runs the event loop until everything that it started has ended. */
function runHandler(name: string, messageId: string, messages: Message[], start: () => unknown): Ending {
  beginCall(messageId, messages);
  if (hasEarlyReads) checkEarlyReads();
  return complete(start) ?? host.exit(`${name} ${NEVER_SETTLES}`);
}
