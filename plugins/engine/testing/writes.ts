// Decides from a call's writes whether its result stands, as a relay does. See docs/reference/handlers.md#unhandled-failures.
import type { Given, Verdict } from 'outboxd/testing';
import type { HostRequest } from '../runtime/host.ts';
import { isWrite, withHost } from '../runtime/sdk/requests.ts';
import type { Call } from './fake_host.ts';

/** A request, or a broker send, which has no URL and whose confirmation counts as a 200. It has failed until it has a status. */
export interface Sent {
  kind: 'write' | 'token' | 'read';
  url: string;
  /** The method and the body, or the broker and the ID. */
  content: string;
  /** What another body must not share with this request: the step, the request line and the headers, which include a key. */
  operation?: string;
  /** Its default key, and what that depends on. */
  issued?: { key: string; step: string; action: Buffer };
  status?: number;
  location?: string;
  isInFlight?: boolean;
  isUnread?: boolean;
}

const KEY_HEADER = /^(idempotency-key|x-idempotency-key|paypal-request-id)$/i;
const TOKEN_REQUEST = /(?:[?&]grant_type=|"grant_type"\s*:\s*")[\w.]*(:|%3A|credential|token|code|password)/;
const VARYING_HEADER =
  /\b(content-length|x-request-id|date|timestamp|signature|digest|trace(parent|state)?|baggage|b3|datadog)\b/i;
const MOVED = [301, 307, 308];

const isAccepted = ({ kind, status = 500, isUnread }: Sent): boolean =>
  kind === 'write' && (status < 300 || (!isUnread && [302, 303, 304, 404, 409, 410, 412].includes(status)));
const hasFailed = ({ kind, status = 500, isUnread }: Sent): boolean =>
  isUnread || status >= 500 || [408, 429, ...(kind === 'read' ? [] : [...MOVED, 401])].includes(status);
const repeats = (later: Sent, { content, url, status = 0 }: Sent): boolean =>
  later.content === content && (later.url === url || MOVED.includes(status));
const serverOf = ({ url }: Sent): string => withHost('', '', url);
const resultOf = ({ url, status }: Sent): string =>
  url ? withHost(status ? `HTTP ${status}` : 'no response', 'from', url) : 'a failed send to a broker';

export function sentOf(step: string, { method, url, headers, body }: HostRequest): Sent {
  const text = Buffer.from(body).toString('latin1');
  const kind = !isWrite(method) ? 'read' : TOKEN_REQUEST.test(`${url}&${text}`) ? 'token' : 'write';
  // A multipart body or a signed token differs each time it is built.
  const isComparable = kind !== 'read' && headers.some(([name]) => KEY_HEADER.test(name)) && !/^--|\.eyJ/.test(text);
  const stable = headers.filter(([name]) => !VARYING_HEADER.test(name)).map(([name, value]) => [name.toLowerCase(), value]);
  const operation = isComparable ? `${step} ${method} ${url} ${stable.sort()}` : undefined;
  return { kind, url, content: `${method} ${text}`, operation };
}

/** Returns whether the target has accepted another body under a request's key. */
export function reusesKey(sent: Sent[], { content, operation }: Sent): boolean {
  return sent.some((each) => operation && each.operation === operation && each.content !== content && Number(each.status) < 300);
}

export function optOut(name: string): string {
  return `set warnings.${name} = false in the manifest, and in the \`warnings\` of deliver`;
}

/** Returns the messages' outcomes, given those that the handler returned. */
export function decide(call: Call, returned: Verdict[], given: Given): Verdict[] {
  const { sent, checkpoint, reports, effects } = call;
  const [first] = returned as [Verdict];
  const isDenied = first.outcome === 'retry' && !first.afterMs && first.error?.includes('denied: ');
  if ((call.isRefused || call.halt || isDenied) && returned.length === 1 && sent.slice(checkpoint).some(isAccepted))
    return [{ outcome: 'fault', error: `${first.error}\nit is not retried, because that would repeat an accepted write` }];
  if (returned.every(({ outcome }) => outcome !== 'success')) return returned;

  const writes = sent.filter(({ kind }) => kind !== 'read');
  for (const report of reports) {
    const text = report.replace('a failed request to', 'no response from').replace('a failed request', 'no response');
    const unread = writes.findLast((each) => !each.isUnread && text.includes(` ${resultOf(each)}: `));
    if (unread) unread.isUnread = true;
  }
  const failed = writes.filter((each, at) => hasFailed(each) && !writes.slice(at + 1).some((later) => repeats(later, each)));
  const servers = writes.filter(isAccepted).map(serverOf);
  const hasFailures = returned.some(({ outcome }) => outcome !== 'success');
  const isChecked = given.warnings?.unhandled_failure !== false;
  let error: string | undefined;
  if (servers.length === 0 && checkpoint === undefined) {
    const reads = writes.some(({ kind }) => kind === 'write') ? [] : sent.filter(({ kind }) => kind === 'read');
    const failure = isChecked && !hasFailures && !effects.published[0] && (failed.at(-1) ?? reads.slice(-1).find(hasFailed));
    const advice = `retry, or cancel to give up; if that write is optional, ${optOut('unhandled_failure')}`;
    error = reports[0] ?? (failure ? `the handler returned after ${resultOf(failure)}: ${advice}` : undefined);
  } else if (returned.length > 1) {
    const lost = failed.find((each) => each.isUnread && servers.includes(serverOf(each)));
    error = lost && `the handler ignored ${resultOf(lost)}, so a message may not have arrived: check the status`;
  }
  const shown = failed.findLast((each) => each.isUnread) ?? (hasFailures ? undefined : failed.at(-1));
  if (shown && isChecked && !error) effects.warnings.push(`delivered although a write failed: ${resultOf(shown)}`);
  return returned.map((each) => (error && each.outcome === 'success' ? { outcome: 'retry', error } : each));
}
