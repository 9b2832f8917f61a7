// Assigns default idempotency keys as a relay does.
import { createHash } from 'node:crypto';
import type { HostOutgoing, HostRequest } from '../runtime/host.ts';
import type { Sent } from './writes.ts';

export const DEFAULT_KEY = 'outboxd:default-key';

/** A request keeps the key of the one that it repeats, if that has failed or was redirected. */
export function defaultKey(step: string, { method, url, body }: HostRequest, earlier: Sent[]): NonNullable<Sent['issued']> {
  const action = hashAction(method, body);
  const similar = earlier.filter(({ issued }) => issued?.step === step && issued.action.equals(action));
  const byKey = [...Map.groupBy(similar, (each) => each.issued?.key).values()] as [Sent, ...Sent[]][];
  const repeated = byKey.find((sends) => {
    const { status = 500, location = '', isInFlight } = sends.at(-1) as Sent;
    const isRedirected = [307, 308].includes(status) && location.length > 1 && url.endsWith(location);
    return !isInFlight && (isRedirected || (status >= 400 && sends[0].url === url));
  });
  const number = byKey.filter(([first]) => first.url === url).length + 1;
  return repeated?.[0].issued ?? { step, action, key: keyOf(step, action, url, number) };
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
