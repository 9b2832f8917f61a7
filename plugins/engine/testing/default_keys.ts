// Assigns default idempotency keys as a relay does.
import { createHash } from 'node:crypto';
import type { Host, HostOutgoing } from '../runtime/host.ts';
import { headerOf } from '../runtime/sdk/requests.ts';

export const DEFAULT_KEY = 'outboxd:default-key';

type Send = Host['sendRequest'];

interface IssuedKey {
  key: string;
  action: Buffer;
  url: string;
  hasFailed: boolean;
  redirect: string;
}

/** Wraps a function that sends a request, so that it gets a key in place of `DEFAULT_KEY`. */
export function withDefaultKeys(
  stepKey: () => string,
  send: Send,
): (request: Parameters<Send>[0], isAsync?: boolean) => ReturnType<Send> {
  let step = '';
  let issued: IssuedKey[] = [];
  const inFlight = new Set<IssuedKey>();
  return (request, isAsync) => {
    if (step !== stepKey()) [step, issued] = [stepKey(), []];
    // A library may have escaped a placeholder's braces.
    const url = request.url.replace(/%7B%7Bsecret(?::|%3A)(.+?)%7D%7D/g, '{{secret:$1}}');
    if (headerOf(request.headers, 'idempotency-key') !== DEFAULT_KEY) return send({ ...request, url });

    const action = hashAction(request.method, request.body);
    const similar = issued.filter((each) => each.action.equals(action));
    const ended = similar.filter((each) => !inFlight.has(each));
    let own = ended.find((each) => (each.redirect.length > 1 ? url.endsWith(each.redirect) : each.hasFailed && each.url === url));
    if (!own) {
      const number = similar.filter((each) => each.url === url).length + 1;
      own = { key: keyOf(step, action, url, number), action, url, hasFailed: true, redirect: '' };
      issued.push(own);
    }
    if (isAsync) {
      inFlight.add(own);
      setImmediate((key: IssuedKey) => inFlight.delete(key), own);
    }
    Object.assign(own, { hasFailed: true, redirect: '' });
    const others = request.headers.filter(([, value]) => value !== DEFAULT_KEY);
    const response = send({ ...request, url, headers: [...others, ['idempotency-key', own.key]] });
    own.hasFailed = response.status >= 400;
    if ([307, 308].includes(response.status)) own.redirect = headerOf(response.headers, 'location') ?? '';
    return response;
  };
}

/** Returns the ID of a broker message that has none. */
export function defaultId(step: string, broker: string, message: HostOutgoing, isSent: (id: string) => boolean): string {
  const action = hashAction(message.body ? 'SEND' : 'TOMBSTONE', message.body ?? new Uint8Array());
  const address = [broker, message.destination, message.key ?? []].flat().join('\n');
  let number = 1;
  while (isSent(keyOf(step, action, address, number))) number += 1;
  return keyOf(step, action, address, number);
}

/** Returns a version 5 UUID in the nil namespace. */
function keyOf(step: string, action: Buffer, url: string, number: number): string {
  const content = createHash('sha256').update(action).update(url).digest('hex').slice(0, 16);
  const bytes = createHash('sha1').update(new Uint8Array(16)).update(`${step}-${content}-${number}`).digest();
  bytes.writeUInt8((bytes.readUInt8(6) & 0x0f) | 0x50, 6);
  bytes.writeUInt8((bytes.readUInt8(8) & 0x3f) | 0x80, 8);
  return bytes.toString('hex', 0, 16).replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}

function hashAction(method: string, body: Uint8Array): Buffer {
  const text = Buffer.from(body).toString('latin1');
  const [boundary = ''] = text.split('\r\n', 1);
  const isMultipart = boundary.startsWith('--') && text.trimEnd().endsWith(`${boundary}--`);
  const content = isMultipart ? text.replaceAll(boundary, '') : text;
  return createHash('sha256').update(`${method}\n${content}`, 'latin1').digest();
}
