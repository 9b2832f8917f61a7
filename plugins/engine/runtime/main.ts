// The runtime's entry. src/lib.rs calls its exports.
import type { Message } from 'outboxd';
import type { Outcome } from './batches.ts';
import { outcomesOf } from './batches.ts';
import type { Rejection } from './compile.ts';
import type { Ending } from './event_loop.ts';
import { runRemainingEvents, settle, stopClock, withUnhandled } from './event_loop.ts';
import { host, state } from './host.ts';
import { returnedText, thrownText } from './mistakes.ts';
import { usePlaces } from './places.ts';
import { failureOf } from './sdk/failures.ts';
import { CONTENT_TYPE_HEADER, JSON_TYPE } from './sdk/messages.ts';
import { declareModules } from './sdk/modules.ts';
import { headerOf } from './sdk/requests.ts';
import { defineGlobals } from './web/globals.ts';

export { compile } from './compile.ts';
export { trackRejection } from './event_loop.ts';

interface Owner {
  handle?: unknown;
  handleBatch?: unknown;
}

interface Exports extends Owner {
  handler?: Owner;
  default?: Owner;
}

const NEVER = 'waits for a promise that never settles: nothing is left that could resolve it';

let owner: { handle(message: Message): unknown } | undefined;
let batchOwner: { handleBatch(messages: Message[]): unknown } | undefined;

defineGlobals();
declareModules();

/** Runs before the plugin's top level. */
export function beginLoad(places: Uint8Array, isSnapshot: boolean): void {
  usePlaces(places);
  state.isSnapshot = isSnapshot;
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
  if (!ending) return { message: `the top level ${NEVER}` };
  if ('error' in ending) return { message: thrownText(ending.error, 'the top level') };

  const owners = [exports.handler, exports, exports.default];
  batchOwner = owners.find((each) => typeof each?.handleBatch === 'function') as typeof batchOwner;
  const found = owners.find((each) => each?.handle !== undefined);
  if (!found) return batchOwner ? undefined : {};
  if (typeof found.handle !== 'function') {
    const what = found.handle === null ? 'null' : `of type ${typeof found.handle}`;
    return { message: `the exported \`handle\` is ${what}; write: export async function handle(message) { … }` };
  }
  owner = found as typeof owner;
  return undefined;
}

export function handle(message: Message): Outcome {
  addContentType(message);
  if (!owner) return callBatch([message], message.id)[0];
  const ending = complete('handle', message.id, () => owner?.handle(message));
  if ('error' in ending) return failureOf(ending.error) ?? host.exit(thrownText(ending.error, 'handle'));
  if (ending.returned === undefined || ending.returned === null) return undefined;
  return failureOf(ending.returned) ?? host.exit(returnedText(ending.returned));
}

export function acceptsBatches(): boolean {
  return batchOwner !== undefined;
}

export function handleBatch(messages: Message[]): Outcome[] {
  messages.forEach(addContentType);
  return callBatch(messages, '');
}

function callBatch(messages: Message[], messageId: string): Outcome[] {
  const found = batchOwner ?? host.exit('the plugin exports no `handleBatch`');
  // Outcomes are matched by position, so a handler that sorted the array in place would fail the wrong messages.
  const ending = complete('handleBatch', messageId, () => found.handleBatch(Object.freeze(messages) as Message[]));
  return outcomesOf(ending, messages.length);
}

function addContentType(message: Message): void {
  message.contentType = headerOf(message.headers, CONTENT_TYPE_HEADER) ?? JSON_TYPE;
}

/** Calls a handler, and stays until all that it began has ended. */
function complete(name: string, messageId: string, start: () => unknown): Ending {
  state.messageId = messageId;
  const settled = settle(start);
  runRemainingEvents();
  return withUnhandled(settled) ?? host.exit(`${name} ${NEVER}`);
}
