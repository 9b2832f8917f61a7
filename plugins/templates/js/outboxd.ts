// Short functions for requests, messages, checkpoints, secrets, settings and the log. Change them as you like.
import { get as settingOf } from 'wasi:config/store@0.2.0-rc.1';
import { log as logLine } from 'wasi:logging/logging@0.1.0-draft';
import { cancel, noAnswer, retry } from './runtime/answers.ts';
import { exchange, retryAfterMs } from './runtime/http.ts';
import { stringify } from './runtime/messages.ts';

export type { Failure } from './runtime/answers.ts';
export type { PublishOptions, SendOptions } from './runtime/messages.ts';
export { publish, save, saved, sendToBroker } from './runtime/messages.ts';
export { cancel, retry };

export interface Message {
  /** A UUID, the same on every attempt. */
  id: string;
  topic: string;
  key?: string;
  /** The producer's very bytes, JSON. */
  payload: Uint8Array;
  headers: [string, string][];
  /** Counted from 1. */
  attempt: number;
  createdAtMs: number;
}

export interface Answer {
  status: number;
  /** Names in lower case. */
  headers: [string, string][];
  text: string;
  /** The wait that `retry-after` asks for, if any. */
  retryAfterMs?: number;
}

export type Headers = Record<string, string>;

/** The payload. If it is no JSON the message is cancelled. */
// biome-ignore lint/suspicious/noExplicitAny: as JSON.parse, since the handler knows what it reads
export function jsonOf(message: Message): any {
  try {
    return JSON.parse(new TextDecoder().decode(message.payload));
  } catch (error) {
    throw cancel(`the payload is not what this plugin reads: ${error}`);
  }
}

/** A value of `[settings]` in the manifest. If there is none the message waits, since a person can add it. */
export function setting(name: string): string {
  const value = settingOf(name);
  if (value === undefined || value === null) throw retry(`the manifest has no "${name}" in [settings]`);
  return value;
}

/** A placeholder for a secret, for a request's headers. The host fills it in on the way out, and the plugin never has the secret. */
export function secret(name: string): string {
  return `{{secret:${name}}}`;
}

/** Writes a line to the relay's log. */
export function log(text: unknown): void {
  logLine('info', '', String(text));
}

/** A random UUID. */
export function uuid(): string {
  return crypto.randomUUID();
}

export function get(url: string, headers?: Headers): Answer {
  return request('GET', url, headers);
}

/** POSTs a value as JSON. */
export function post(url: string, value: unknown, headers?: Headers): Answer {
  const isTyped = Object.keys(headers ?? {}).some((name) => name.toLowerCase() === 'content-type');
  return request('POST', url, isTyped ? headers : { 'content-type': 'application/json', ...headers }, stringify('body', value));
}

/**
 * Sends a request and returns the answer, whatever its status. If none comes the message is tried again. The first request of a
 * message carries its id as `idempotency-key`, the next ones ID-2, ID-3; a key of your own replaces it.
 */
export function request(method: string, url: string, headers: Headers = {}, body: string | Uint8Array = ''): Answer {
  const bytes = typeof body === 'string' ? new TextEncoder().encode(body) : body;
  try {
    const answer = exchange(method, url, Object.entries(headers), bytes);
    const text = new TextDecoder().decode(answer.body);
    return { status: answer.status, headers: answer.headers, text, retryAfterMs: retryAfterMs(answer.headers, Date.now()) };
  } catch (error) {
    throw noAnswer(error);
  }
}
