// Sends the requests of `fetch` through the event loop, and follows their redirects if the caller asks for that.
import { abortRequest, awaitRequest, now, startTimer } from '../event_loop.ts';
import type { Exchanged, Pairs } from '../host.ts';
import { host, state } from '../host.ts';
import { noResponse, retry, tagOf } from '../sdk/failures.ts';
import type { Outgoing } from '../sdk/requests.ts';
import { headerOf, noteNoResponse, noteStart, start } from '../sdk/requests.ts';
import type { AbortSignal } from './abort.ts';
import { deadlines } from './abort.ts';

export const REDIRECTS = [301, 302, 303, 307, 308];
const REDIRECTS_MAX = 20;
const BODY_HEADERS = ['content-encoding', 'content-language', 'content-location', 'content-type'];
/** The headers that follow a redirect to another origin. Any other may be a credential or a signature. */
const CROSS_ORIGIN_HEADERS = ['accept', 'accept-language', 'idempotency-key', 'range', 'user-agent', ...BODY_HEADERS];
/** After a signal times out, the host gets this much longer to return a status that has arrived without its body. */
const GRACE_MS = 25;

export interface Followed extends Outgoing {
  headers: Pairs;
  body: Uint8Array;
}

/** Sends one request. Its errors have a `retry` as their cause, so the message is retried if the handler doesn't catch them. */
export function send(outgoing: Outgoing, signal: AbortSignal | undefined): Promise<Exchanged> {
  const deadline = signal && deadlines.get(signal);
  const timeoutMs = deadline && Math.ceil(deadline.dueMs - now());
  if (deadline && (timeoutMs as number) <= 0) deadline.expire();
  if (signal?.aborted) throw signal.reason;
  const id = start(outgoing, timeoutMs);
  const noteEnd = noteStart(outgoing.method);

  return new Promise((resolve, rejectPromise) => {
    const reject = (error: unknown): void => rejectPromise(noteNoResponse(error, outgoing.url));
    const abort = (): void => {
      abortRequest(id);
      reject(withCause(signal?.reason));
    };
    const onAbort = (): void => (isDue(deadline) ? void startTimer(abort, GRACE_MS, 'background') : abort());
    signal?.addEventListener('abort', onAbort);
    awaitRequest(id, (result) => {
      signal?.removeEventListener('abort', onAbort);
      if (Array.isArray(result)) {
        noteEnd(result[0]);
        return resolve(result);
      }
      if (deadline && tagOf(result) === 'timeout' && isDue(deadline)) {
        deadline.expire();
        return reject(withCause(signal.reason));
      }
      const cause = noResponse(result);
      reject(new TypeError(`fetch failed: ${cause.message}`, { cause }));
    });
  });
}

/** Allows for one millisecond of rounding. */
function isDue(deadline: { dueMs: number } | undefined): boolean {
  return deadline !== undefined && deadline.dueMs - now() <= 1;
}

function withCause(reason: unknown): unknown {
  if (reason instanceof Error && reason.cause === undefined) Reflect.set(reason, 'cause', retry(reason.message));
  return reason;
}

/** Follows redirects, and returns the last request with its response. The host checks each request against the grants. */
export async function follow(first: Followed, signal: AbortSignal | undefined): Promise<[Followed, Exchanged]> {
  let request = first;
  for (let count = 0; count <= REDIRECTS_MAX; count += 1) {
    const response = await send(request, signal);
    const location = REDIRECTS.includes(response[0]) ? headerOf(host.unpackHeaders(response[1]), 'location') : undefined;
    if (location === undefined) return [request, response];
    request = redirected(request, response[0], location);
  }
  throw failed(`more than ${REDIRECTS_MAX} redirects`);
}

function redirected(request: Followed, status: number, location: string): Followed {
  // The origin is unknown if a secret names it.
  const from = host.parseUrl(request.url, undefined);
  const to = host.parseUrl(location, from?.href);
  if (!to) throw failed(`the redirect to ${JSON.stringify(location)} cannot be followed`);
  let { method, headers, body } = request;
  if ((status === 303 && method !== 'HEAD') || (status < 303 && method === 'POST')) {
    [method, headers, body] = ['GET', headers.filter(([name]) => !BODY_HEADERS.includes(name)), new Uint8Array()];
  }
  if (to.origin !== from?.origin) {
    if (body.length > 0 && state.hasSecrets) throw failed(`a body that may contain a secret is not redirected to ${to.origin}`);
    headers = headers.filter(([name, value]) => CROSS_ORIGIN_HEADERS.includes(name) && host.findPlaceholder(value) === undefined);
  }
  return { method, url: to.href, headers, body };
}

export function failed(why: string): TypeError {
  return new TypeError(`fetch failed: ${why}`, { cause: retry(why) });
}
