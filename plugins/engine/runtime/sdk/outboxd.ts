// The module `outboxd`. Its documentation is in outboxd.d.ts, which handlers' editors read.
import type { BrokerMessage, Failure, Outcome } from 'outboxd';
import { host, requireMessage, requireRelay, state, warn } from '../host.ts';
import { withPlace } from '../places.ts';
import { console } from '../web/console.ts';
import { randomUUID } from '../web/crypto.ts';
import * as failures from './failures.ts';
import { get, post, request } from './http.ts';
import { jsonOf } from './incoming.ts';
import { isTimestamp, publish, save, saved, sendAllToBroker as sendAll, sendToBroker } from './messages.ts';
import { idempotencyKey } from './requests.ts';
import { readSecret, secret, signJwt } from './secrets.ts';

/** Keeps a failure that the handler has to pass on, so that outcomes.ts can tell whether it did. */
function tracked(failure: Failure): Failure {
  state.failures ??= [];
  state.failures.push(failure);
  return failure;
}

function retry(reason: unknown, afterMs?: number): Failure {
  if (typeof reason === 'function')
    throw new TypeError('retry calls no function: call it yourself, and throw retry(reason) if it fails');
  if (typeof afterMs === 'number' && isTimestamp(afterMs))
    warn(withPlace('the delay of retry is a point in time: subtract Date.now()'));
  if (typeof (afterMs ?? 0) === 'number') return tracked(failures.retry(reason, afterMs));
  // An exception would turn a target's outage into a fault of the plugin.
  const advice = withPlace('the delay was ignored: give retry a number of milliseconds');
  return tracked(failures.retry(`${failures.textOf(reason)} (${advice})`));
}

function throttled(reason: unknown, afterMs?: number): Failure {
  const failure = retry(reason, afterMs);
  host.log('debug', 'outboxd:throttled', String(failures.delayOf(afterMs) ?? ''));
  return Object.assign(failure, { name: 'throttled' });
}

function cancel(reason: unknown): Failure {
  return tracked(failures.cancel(reason));
}

function sendAllToBroker(broker: string, messages: BrokerMessage[]): Outcome[] {
  return sendAll(broker, messages).map((failure) => failure && tracked(failure));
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

/** A handler may replace `console.info` with a function that calls `log`. */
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
  uuid: randomUUID,
};
