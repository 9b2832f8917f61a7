// Finds out, as a relay does, whether a handler has succeeded although its message may not have arrived.
import type { Given } from 'outboxd/testing';
import type { Host } from '../runtime/host.ts';
import { isWrite } from '../runtime/sdk/requests.ts';

type Request = Parameters<Host['sendRequest']>[0];

const KEY_HEADER = /^(idempotency-key|x-idempotency-key|paypal-request-id)$/i;
/** A multipart body or a signed token, which differs each time it is built. */
const UNSTABLE_BODY = /^--|\.eyJ/;

export class FalseSuccess {
  /** What the SDK has reported. */
  reported: string | undefined;
  #lastFailure: string | undefined;
  #hasWritten = false;
  /** The accepted bodies, by step, request line and key. */
  readonly #bodies = new Map<string, string>();
  #reusedKey: string | undefined;

  /** Notes a send or a follow-up, and how it failed. */
  noteWrite(failure?: string): void {
    this.#hasWritten = true;
    this.#lastFailure = failure;
  }

  /** `status` is missing if there was no response. */
  noteRequest(step: string, { method, url, headers, body }: Request, status: number | undefined): void {
    const hasFailed = status === undefined || status === 408 || status === 429 || status >= 500;
    const from = /^\w+:\/\/([^/?#]+)/.exec(url)?.[1];
    const failure = hasFailed ? `${status ? `HTTP ${status}` : 'no response'}${from ? ` from ${from}` : ''}` : undefined;
    this.#hasWritten ||= isWrite(method);
    if (isWrite(method) || !this.#hasWritten) this.#lastFailure = failure;

    const keys = headers.filter(([name]) => KEY_HEADER.test(name));
    const text = Buffer.from(body).toString('latin1');
    if (!isWrite(method) || !status || status >= 300 || keys.length === 0 || UNSTABLE_BODY.test(text)) return;
    const operation = `${step} ${method} ${url} ${keys.sort()}`;
    if ((this.#bodies.get(operation) ?? text) !== text) this.#reusedKey ??= `${method} ${url}`;
    this.#bodies.set(operation, text);
  }

  /** Returns the error that replaces a success. A batch that `hasFailures` has passed the failure of its last write on. */
  error(warnings: Given['warnings'], hasFailures: boolean): string | undefined {
    if (this.reported) return this.reported;
    if (this.#lastFailure && !hasFailures && warnings?.unhandled_failure !== false)
      return `the handler returned after ${this.#lastFailure}: retry, or cancel to give up; if that write is optional, ${optOut('unhandled_failure')}`;
    if (this.#reusedKey && warnings?.idempotency_key !== false)
      return `${this.#reusedKey} was sent with different bodies under one idempotency key, so the target may have ignored all but the first; if it is intended, ${optOut('idempotency_key')}`;
    return undefined;
  }
}

function optOut(name: string): string {
  return `set warnings.${name} = false in the manifest, and in the \`warnings\` of deliver`;
}
