// Placeholders, signatures and readable secrets.
import type { JwtOptions } from 'outboxd';
import { host, Refusal, requireMessage, requireRelay, state } from '../host.ts';
import { decode, encode } from '../web/bytes.ts';
import { rejectUnknown, stringify } from './messages.ts';

export function secret(name: string): string {
  return host.placeholder(String(name));
}

export function readSecret(name: string): string {
  requireRelay('readSecret()');
  state.hasSecrets = true;
  return host.readSecret(String(name));
}

export function signJwt(claims: object, options: JwtOptions): string {
  const { secret, algorithm, header, ...rest } = options;
  rejectUnknown(options, rest, 'secret, algorithm, header');
  requireMessage('signJwt()');
  if (host.findPlaceholder(`${secret}`) !== undefined) throw new Refusal("signJwt needs the secret's name, not secret(name)");
  const base64 = (bytes: Uint8Array): string => bytes.toBase64({ alphabet: 'base64url', omitPadding: true });
  const parts = [{ typ: 'JWT', ...header, alg: algorithm }, claims].map((part) => base64(encode(stringify('token', part) ?? '')));
  state.hasSecrets = true;
  return [...parts, base64(host.sign(`${secret}`, `${algorithm}`, encode(parts.join('.'))))].join('.');
}

/** Throws if a key is a secret's placeholder. A signature made with it would look valid, and the receiver would reject it. */
export function requireKey(key: Uint8Array): void {
  if (host.findPlaceholder(decode(key)) === undefined) return;
  throw new Refusal(
    'the key is a placeholder, not the secret: pass readSecret(name), or sign with hmacSha256 from "outboxd:plugin/secrets@1.3.0"',
  );
}

/**
 * Throws if data to be hashed contains a secret's placeholder. Some APIs use a plain hash of key and request as the signature.
 */
export function requireHashable(data: Uint8Array): void {
  if (host.hasMarker(data))
    throw new Refusal("the hashed text contains a secret's placeholder, not the secret: use readSecret(name)");
}
