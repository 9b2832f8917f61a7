// The module `outboxd/testing`. It connects the engine's own SDK to a fake host, and outboxd.d.ts documents it.
import { existsSync, readFileSync } from 'node:fs';
import { isAbsolute, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Message } from 'outboxd';
import type { Delivery, Given, TestMessage, Verdict } from 'outboxd/testing';
import type { Outcome } from '../runtime/batches.ts';
import type { Chain } from '../runtime/discards.ts';
import { findDiscards } from '../runtime/discards.ts';
import { host, state } from '../runtime/host.ts';
import { beginCall, outcomeOfOne, outcomesOfBatch } from '../runtime/outcomes.ts';
import { framesOf, useLocator } from '../runtime/places.ts';
import { createEnvironment } from '../runtime/sdk/environment.ts';
import { failureOf } from '../runtime/sdk/failures.ts';
import { completeMessage } from '../runtime/sdk/incoming.ts';
import { CONTENT_TYPE_HEADER, JSON_TYPE, rejectUnknown } from '../runtime/sdk/messages.ts';
import { declareModules } from '../runtime/sdk/modules.ts';
import { keepLongNumbers } from '../runtime/web/json.ts';
import { complete } from './completion.ts';
import type { Call } from './fake_host.ts';
import { createCall, encoded } from './fake_host.ts';
import { Exit, modules, natives } from './natives.ts';
import { replaceNetwork } from './network.ts';
import { decide } from './writes.ts';

export { modules };

type Handler = Parameters<typeof import('outboxd/testing').deliver>[0];

const SDK_FOLDER = fileURLToPath(new URL('..', import.meta.url));
const OUTSIDE = "the SDK has no host outside deliver; if a top level needs it, write deliver(import('./handler.ts'), …)";

let current: Call | undefined;

Object.assign(host, natives);
for (const name of Object.keys(createCall({}, { id: '', headers: [] }).functions)) {
  Reflect.set(host, name, (...values: unknown[]) => {
    if (current?.halt) throw current.halt;
    if (current) return Reflect.get(current.functions, name)(...values);
    if (name !== 'log') throw new Error(OUTSIDE);
    console.log(values[2]);
  });
}
declareModules();
modules.set('outboxd/testing', { deliver });
replaceNetwork();
keepLongNumbers();
useLocator((name, line) => {
  const path = name.startsWith('file:') ? fileURLToPath(name) : name;
  if (!isAbsolute(path) || path.startsWith(SDK_FOLDER)) return undefined;
  return { file: relative('.', path), line, isLibrary: path.includes('node_modules') };
});

async function deliver(handler: Handler, given: Given = {}): Promise<Delivery> {
  if (current) throw new Error('another call of deliver is still running: await it, and do not run these tests concurrently');
  checkKeys(given, 'message, messages, settings, secrets, replies, confirms, saved, warnings, defaults');
  checkKeys(given.warnings ?? {}, 'unhandled_failure, idempotency_key');
  if (given.defaults !== undefined && given.defaults !== '0.7')
    throw new TypeError(`defaults: "${given.defaults}" is not supported: remove it; see docs/guides/upgrading.md`);
  for (const confirm of given.confirms ?? []) checkKeys(confirm, 'error');
  for (const reply of given.replies ?? []) checkKeys(reply, 'status, headers, body, error');
  const messages = given.messages?.map((message, at) => messageOf(message, at + 1)) ?? [messageOf(given.message ?? {}, 0)];
  if (!messages[0]) throw new TypeError('`messages` is empty: add a message');
  const call = createCall(given, messages[0]);
  const { env } = process;
  current = call;
  process.env = createEnvironment();
  try {
    const returned = await attempt(call, await handler, messages, given.messages !== undefined);
    const outcomes = decide(call, returned, given);
    const failed = outcomes.find(({ outcome }) => outcome !== 'success');
    return { outcome: 'success', ...call.effects, ...(failed && { ...failed, published: [] }), outcomes };
  } finally {
    process.env = env;
    current = undefined;
    Object.assign(state, { messageId: undefined, hasSecrets: false, hasAnswer: false });
  }
}

async function attempt(call: Call, handler: Awaited<Handler>, messages: Message[], isBatch: boolean): Promise<Verdict[]> {
  const handle = typeof handler === 'function' ? handler : handler?.[isBatch ? 'handleBatch' : 'handle'];
  if (typeof handle !== 'function') throw new TypeError('deliver needs the handler: write deliver(handle, { message })');
  beginCall(isBatch ? '' : (messages[0] as Message).id, messages);
  state.hasSecondParameter = handle.length > 1;
  try {
    const ending = await complete(call, () => handle((isBatch ? Object.freeze(messages) : messages[0]) as never));
    if (call.halt) throw call.halt;
    if (!isBatch) return [verdictOf(outcomeOfOne(ending, discards()))];
    const outcomes = outcomesOfBatch(ending, messages.length, discards());
    if (outcomes.length > 0) return outcomes.map(verdictOf);
    const { error } = verdictOf(failureOf('error' in ending ? ending.error : ending.returned));
    throw new Exit(`the batch was cancelled as a whole, so a relay would split it: ${error}`);
  } catch (error) {
    if (!(error instanceof Exit)) throw error;
    return messages.map(() => ({ outcome: 'fault', error: error.message }));
  }
}

/** Searches the files through which this call's failures were created. */
function discards(): Chain[] {
  const frames = (state.failures ?? []).flatMap((failure) => framesOf(failure.stack));
  const files = new Set(frames.filter((frame) => !frame.isLibrary).map((frame) => frame.file));
  return findDiscards([...files].filter(existsSync).map((file) => [file, readFileSync(file, 'utf8')]));
}

function verdictOf(outcome: Outcome): Verdict {
  if (!outcome) return { outcome: 'success' };
  if (outcome.tag === 'cancel') return { outcome: 'cancel', error: outcome.val };
  return { outcome: 'retry', error: outcome.val.reason, afterMs: outcome.val.afterMs };
}

function messageOf(given: TestMessage, number: number): Message {
  checkKeys(given, 'payload, id, topic, key, headers, contentType, attempt, createdAtMs');
  const { payload = null, contentType = JSON_TYPE, topic = 'test', key, attempt = 1, createdAtMs = 0 } = given;
  const isJson = contentType === JSON_TYPE;
  const id = given.id ?? `00000000-0000-0000-0000-${number.toString(16).padStart(12, '0')}`;
  const headers = Object.entries({ ...given.headers, ...(!isJson && { [CONTENT_TYPE_HEADER]: contentType }) }).sort();
  const bytes = encoded(isJson && typeof payload === 'string' ? JSON.stringify(payload) : payload);
  const message = { id, topic, key, payload: bytes, headers, attempt, createdAtMs, contentType };
  completeMessage(message);
  return message;
}

function checkKeys(options: object, known: string): void {
  const others = Object.entries(options).filter(([name]) => !known.split(', ').includes(name));
  rejectUnknown(options, Object.fromEntries(others), known);
}
