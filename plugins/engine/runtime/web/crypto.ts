// `crypto`: random values, and digests and HMAC in `subtle`.
import { host, requireRelay } from '../host.ts';
import { requireHashable, requireKey } from '../sdk/secrets.ts';
import type { BufferSource } from './bytes.ts';
import { bytesOf, concat, uuidOf } from './bytes.ts';

type Algorithm = string | { name: string; hash?: Algorithm };

const RANDOM_BYTES_MAX = 65_536;
const BLOCK_BYTES: Record<string, number> = { 'SHA-1': 64, 'SHA-256': 64, 'SHA-384': 128, 'SHA-512': 128 };
const UNSUPPORTED = ['decrypt', 'deriveBits', 'deriveKey', 'encrypt', 'exportKey', 'generateKey', 'unwrapKey', 'wrapKey'];

const keyBytes = new WeakMap<CryptoKey, Uint8Array>();

export class CryptoKey {
  readonly type = 'secret';
  declare readonly algorithm: { name: string; hash: { name: string }; length: number };
  declare readonly extractable: boolean;
  declare readonly usages: string[];
}

export function randomUUID(): string {
  requireRelay('a random value');
  return uuidOf(host.randomBytes(16), 4);
}

function getRandomValues<T extends ArrayBufferView>(array: T): T {
  requireRelay('a random value');
  if (array.byteLength > RANDOM_BYTES_MAX) throw new DOMException('at most 65,536 random bytes at once', 'QuotaExceededError');
  bytesOf(array).set(host.randomBytes(array.byteLength));
  return array;
}

const subtle = {
  ...Object.fromEntries(UNSUPPORTED.map((name) => [name, () => Promise.reject(unsupported(`${name}()`))])),

  async digest(algorithm: Algorithm, data: BufferSource): Promise<ArrayBuffer> {
    requireHashable(bytesOf(data));
    return digest(hashOf(algorithm), bytesOf(data)).buffer;
  },

  async importKey(
    format: string,
    data: unknown,
    algorithm: Algorithm,
    extractable: boolean,
    usages: string[],
  ): Promise<CryptoKey> {
    requireHmac(algorithm);
    if (format !== 'raw' && format !== 'jwk') throw unsupported(`the key format ${format}`);
    const hash = hashOf((algorithm as { hash: Algorithm }).hash);
    const bytes =
      format === 'raw' ? bytesOf(data).slice() : Uint8Array.fromBase64((data as { k: string }).k, { alphabet: 'base64url' });
    requireKey(bytes);
    const details = { name: 'HMAC', hash: { name: hash }, length: bytes.length * 8 };
    const key = Object.assign(new CryptoKey(), { algorithm: details, extractable, usages: [...usages] });
    keyBytes.set(key, bytes);
    return key;
  },

  async sign(algorithm: Algorithm, key: CryptoKey, data: BufferSource): Promise<ArrayBuffer> {
    requireHashable(bytesOf(data));
    return hmac(algorithm, key, data).buffer;
  },

  async verify(algorithm: Algorithm, key: CryptoKey, signature: BufferSource, data: BufferSource): Promise<boolean> {
    const [expected, given] = [hmac(algorithm, key, data), bytesOf(signature)];
    return expected.reduce((differs, byte, at) => differs | (byte ^ (given[at] ?? 0)), expected.length ^ given.length) === 0;
  },
};

export const crypto = { getRandomValues, randomUUID, subtle };

function hmac(algorithm: Algorithm, key: CryptoKey, data: BufferSource): Uint8Array<ArrayBuffer> {
  requireHmac(algorithm);
  const bytes = keyBytes.get(key);
  if (!bytes) throw new TypeError('the key must come from crypto.subtle.importKey');
  const hash = key.algorithm.hash.name;
  const block = new Uint8Array(BLOCK_BYTES[hash] as number);
  block.set(bytes.length > block.length ? digest(hash, bytes) : bytes);
  const inner = digest(hash, concat([block.map((byte) => byte ^ 0x36), bytesOf(data)]));
  return digest(hash, concat([block.map((byte) => byte ^ 0x5c), inner]));
}

function digest(hash: string, data: Uint8Array): Uint8Array<ArrayBuffer> {
  return host.digest(hash, data) as Uint8Array<ArrayBuffer>;
}

function nameOf(algorithm: Algorithm): string {
  return String(typeof algorithm === 'string' ? algorithm : algorithm?.name).toUpperCase();
}

function hashOf(algorithm: Algorithm): string {
  const name = nameOf(algorithm);
  if (!(name in BLOCK_BYTES)) throw unsupported(`the hash ${name}`);
  return name;
}

function requireHmac(algorithm: Algorithm): void {
  if (nameOf(algorithm) !== 'HMAC') throw unsupported(`the algorithm ${nameOf(algorithm)}`);
}

function unsupported(what: string): DOMException {
  return new DOMException(
    `crypto.subtle does not support ${what}, only SHA-1, SHA-2 and HMAC; to sign a token, use signJwt`,
    'NotSupportedError',
  );
}
