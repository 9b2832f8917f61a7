// The module `outboxd`. Its documentation is in outboxd.d.ts, which handlers' editors read.
import type { BrokerMessage, Delay, Failure, Outcome } from 'outboxd';
import { host, Refusal, requireMessage, requireRelay, state } from '../host.ts';
import { withPlace } from '../places.ts';
import { console } from '../web/console.ts';
import { randomUUID } from '../web/crypto.ts';
import * as failures from './failures.ts';
import { get, post, request } from './http.ts';
import { jsonOf } from './incoming.ts';
import { publish, save, saved, sendAllToBroker as sendAll, sendToBroker, writeToRedis } from './messages.ts';
import { idempotencyKey } from './requests.ts';
import { readSecret, secret, signJwt } from './secrets.ts';

/** The prefix of the reserved keys that return a setting's type. See wit/README.md. */
export const SETTING_TYPE = 'outboxd:setting-type:';

/** Keeps a failure that the handler has to pass on, so that outcomes.ts can tell whether it did. */
function tracked(failure: Failure): Failure {
  state.failures ??= [];
  state.failures.push(failure);
  return failure;
}

function retry(reason: unknown, delay?: Delay): Failure {
  if (typeof reason === 'function')
    throw new Refusal('retry calls no function: call it yourself, and throw retry(reason) if it fails');
  const afterMs = failures.millisecondsOf(delay);
  const isIgnored = delay !== undefined && delay !== null && afterMs === undefined;
  // An exception would turn a target's outage into a fault of the plugin.
  const advice = isIgnored ? ` (${withPlace("the delay was ignored: write retry(reason, '30s')")})` : '';
  // A small number may be meant as seconds. As milliseconds, it would use up all attempts during a short outage.
  const isSmall = typeof delay === 'number' && delay < 1000;
  state.pendingRetry = failures.retry(failures.textOf(reason) + advice, isSmall ? undefined : afterMs);
  return tracked(state.pendingRetry as Failure);
}

function throttled(reason: unknown, delay?: Delay): Failure {
  const failure = retry(reason, delay);
  host.log('debug', 'outboxd:throttled', String(Object(failure.val).afterMs ?? ''));
  return Object.assign(failure, { name: 'throttled' });
}

function cancel(reason: unknown): Failure {
  return tracked(failures.cancel(reason));
}

function sendAllToBroker(broker: string, messages: BrokerMessage[]): Outcome[] {
  return sendAll(broker, messages).map((failure) => failure && tracked(failure));
}

/** The manifest decides the type, since a value from outboxd.toml or a test case is always a string. */
function typedSetting<T>(name: string, fallback?: unknown): T {
  const text = setting(name, fallback);
  const type = host.setting(SETTING_TYPE + name);
  if (type === undefined)
    throw failures.retry(`the type of "${name}" is unknown: give it a value in the manifest's [settings], or upgrade this relay`);
  if (type === 'string') return text as T;
  if (type === 'boolean' && (text === 'true' || text === 'false')) return (text === 'true') as T;
  const isValid = type === 'integer' ? Number.isSafeInteger : Number.isFinite;
  if (type !== 'boolean' && text.trim() && isValid(Number(text))) return Number(text) as T;
  throw failures.retry(`the setting "${name}" is not a valid ${type}: correct it, or read it with setting()`);
}

function setting(name: string, fallback?: unknown): string {
  requireRelay('setting()');
  const value = host.setting(String(name));
  if (value !== undefined) return value;
  const advice = fallback === undefined ? '' : `; for a default, write process.env.${name} ?? …`;
  throw failures.retry(`the manifest has no "${name}" in [settings]${advice}`);
}

function outboxName(): string | undefined {
  requireMessage('outboxName()');
  return host.outbox();
}

/** The original function. A handler may replace `console.info` with one that calls `log`, which would recurse. */
const { info } = console;

function log(text: unknown, ...values: unknown[]): void {
  if (values.length > 0) info(text, ...values);
  else host.log('info', '', failures.readable(text));
}

export const outboxd: typeof import('outboxd') = {
  cancel,
  get,
  idempotencyKey,
  jsonOf,
  log,
  outboxName,
  post,
  publish,
  readSecret,
  request,
  retry,
  save,
  saved,
  secret,
  sendAllToBroker,
  sendToBroker,
  setting,
  signJwt,
  throttled,
  typedSetting,
  uuid: randomUUID,
  writeToRedis,
};
