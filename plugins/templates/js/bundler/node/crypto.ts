// node:crypto: hashes, HMAC, key derivation and random values. Ciphers and public keys are not available.
import { Buffer } from 'node:buffer';
import { digest, requireHashable, requireKey } from 'outboxd:engine';
import { hkdf } from '@noble/hashes/hkdf.js';
import { hmac } from '@noble/hashes/hmac.js';
import { md5, sha1 } from '@noble/hashes/legacy.js';
import { pbkdf2 } from '@noble/hashes/pbkdf2.js';
import { sha224, sha256, sha384, sha512 } from '@noble/hashes/sha2.js';
import type { CHash } from '@noble/hashes/utils.js';
import { bytesOf, type Data, withCallback } from './bytes.ts';
import { unsupported, unsupportedError } from './unsupported.ts';

const HASHES = new Map<string, CHash>(Object.entries({ md5, sha1, sha224, sha256, sha384, sha512 }));
const NATIVE = new Map<CHash, string>([
  [sha1, 'SHA-1'],
  [sha256, 'SHA-256'],
  [sha384, 'SHA-384'],
  [sha512, 'SHA-512'],
]);
/** The most that `getRandomValues` fills at once. */
const RANDOM_BYTES_MAX = 65_536;

function algorithm(name: string): CHash {
  const hash = HASHES.get(name.toLowerCase().replace(/^rsa-|(?<=^sha)-/g, ''));
  if (!hash) throw unsupportedError(`the hash "${name}"`);
  return hash;
}

interface State {
  update(bytes: Uint8Array): unknown;
  digest(): Uint8Array;
  clone(): State;
}

/** Collects the input for one of the engine's own hashes, which are far faster than JavaScript. */
function nativeState(name: string, chunks: Uint8Array[]): State {
  return {
    update: (bytes) => chunks.push(new Uint8Array(bytes)),
    digest: () => digest(name, chunks.length === 1 ? chunks[0] : Buffer.concat(chunks)),
    clone: () => nativeState(name, [...chunks]),
  };
}

function hashState(hash: CHash): State {
  const name = NATIVE.get(hash);
  return name ? nativeState(name, []) : hash.create();
}

/** RFC 2104. */
function hmacState(hash: CHash, key: Uint8Array): State {
  const name = NATIVE.get(hash);
  if (!name) return hmac.create(hash, key);
  const block = new Uint8Array(hash.blockLen);
  block.set(key.length > block.length ? digest(name, key) : key);
  const inner = nativeState(name, [block.map((byte) => byte ^ 0x36)]);
  return { ...inner, digest: () => nativeState(name, [block.map((byte) => byte ^ 0x5c), inner.digest()]).digest() };
}

class Hash {
  #state: State | undefined;

  constructor(state: State) {
    this.#state = state;
  }

  update(data: Data, encoding?: BufferEncoding): this {
    const bytes = bytesOf(data, encoding);
    requireHashable(bytes);
    this.#unfinished().update(bytes);
    return this;
  }

  digest(encoding?: BufferEncoding | 'buffer'): Buffer | string {
    const digest = bytesOf(this.#unfinished().digest());
    this.#state = undefined;
    return encoding && encoding !== 'buffer' ? digest.toString(encoding) : digest;
  }

  copy(): Hash {
    return new Hash(this.#unfinished().clone());
  }

  #unfinished(): State {
    if (!this.#state) throw new Error('Digest already called');
    return this.#state;
  }
}

class KeyObject {
  readonly type = 'secret';
  #bytes: Buffer;

  constructor(bytes: Buffer) {
    this.#bytes = Buffer.from(bytes);
  }

  get symmetricKeySize(): number {
    return this.#bytes.length;
  }

  export({ format }: { format?: string } = {}): Buffer | object {
    return format === 'jwk' ? { kty: 'oct', k: this.#bytes.toString('base64url') } : Buffer.from(this.#bytes);
  }
}

function keyOf(key: Data | KeyObject, encoding?: BufferEncoding): Buffer {
  const bytes = key instanceof KeyObject ? (key.export() as Buffer) : bytesOf(key, encoding);
  requireKey(bytes);
  return bytes;
}

function randomFillSync<T extends ArrayBufferView | ArrayBuffer>(target: T, offset = 0, size?: number): T {
  const unit = (target as { BYTES_PER_ELEMENT?: number }).BYTES_PER_ELEMENT ?? 1;
  const bytes = (bytesOf(target) as Buffer<ArrayBuffer>).subarray(
    offset * unit,
    size === undefined ? undefined : (offset + size) * unit,
  );
  for (let at = 0; at < bytes.length; at += RANDOM_BYTES_MAX) crypto.getRandomValues(bytes.subarray(at, at + RANDOM_BYTES_MAX));
  return target;
}

function randomInt(first: number, second?: number): number {
  const [min, max] = second === undefined ? [0, first] : [first, second];
  const range = max - min;
  if (!Number.isSafeInteger(min) || !Number.isSafeInteger(max) || range <= 0 || range >= 2 ** 48) {
    throw new RangeError(`randomInt cannot choose between ${min} and ${max}`);
  }
  // Values above the last multiple of the range would make small results more likely.
  const limit = 2 ** 48 - (2 ** 48 % range);
  for (;;) {
    const value = randomBytes(6).readUIntBE(0, 6);
    if (value < limit) return min + (value % range);
  }
}

const randomBytes = (size: number): Buffer => randomFillSync(Buffer.alloc(size));

const pbkdf2Sync = (password: Data, salt: Data, c: number, dkLen: number, hash: string): Buffer =>
  bytesOf(pbkdf2(algorithm(hash), keyOf(password), bytesOf(salt), { c, dkLen }));

const hkdfSync = (hash: string, key: Data | KeyObject, salt: Data, info: Data, length: number): ArrayBuffer =>
  new Uint8Array(hkdf(algorithm(hash), keyOf(key), bytesOf(salt), bytesOf(info), length)).buffer;

function timingSafeEqual(first: Data, second: Data): boolean {
  const [a, b] = [bytesOf(first), bytesOf(second)];
  if (a.length !== b.length) throw new RangeError('Input buffers must have the same byte length');
  return a.reduce((difference, byte, index) => difference | (byte ^ (b[index] as number)), 0) === 0;
}

function callbackOptional<Args extends unknown[]>(work: (...args: Args) => unknown): (...args: unknown[]) => unknown {
  return (...args) => (typeof args.at(-1) === 'function' ? withCallback(work)(...args) : work(...(args as Args)));
}

const createHash = (name: string): Hash => new Hash(hashState(algorithm(name)));

export default {
  Hash,
  KeyObject,
  createHash,
  createHmac: (name: string, key: Data | KeyObject, options?: { encoding?: BufferEncoding }): Hash =>
    new Hash(hmacState(algorithm(name), keyOf(key, options?.encoding))),
  createSecretKey: (key: Data, encoding?: BufferEncoding): KeyObject => new KeyObject(bytesOf(key, encoding)),
  // Packages such as jwa test for these to find out whether they may use any KeyObject, a secret one too.
  createPublicKey: unsupported('crypto.createPublicKey'),
  createPrivateKey: unsupported('crypto.createPrivateKey'),
  hash: (name: string, data: Data, encoding: BufferEncoding | 'buffer' = 'hex') => createHash(name).update(data).digest(encoding),
  getHashes: (): string[] => [...HASHES.keys()],
  getCiphers: (): string[] => [],
  getFips: (): number => 0,
  pbkdf2Sync,
  pbkdf2: withCallback(pbkdf2Sync),
  hkdfSync,
  hkdf: withCallback(hkdfSync),
  timingSafeEqual,
  randomBytes: callbackOptional(randomBytes),
  randomInt: callbackOptional(randomInt),
  randomFillSync,
  randomFill: withCallback(randomFillSync),
  randomUUID: (): string => crypto.randomUUID(),
  getRandomValues: (array: Uint8Array<ArrayBuffer>): Uint8Array => crypto.getRandomValues(array),
  webcrypto: crypto,
  subtle: crypto.subtle,
  constants: {},
};
