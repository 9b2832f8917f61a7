// TextEncoder and TextDecoder, for UTF-8.
import { host } from '../host.ts';
import type { BufferSource } from './bytes.ts';
import { bytesOf, concat, encode } from './bytes.ts';

const NOTHING = new Uint8Array();

export class TextEncoder {
  get encoding(): string {
    return 'utf-8';
  }

  encode(text: unknown = ''): Uint8Array {
    return encode(String(text));
  }

  encodeInto(text: string, destination: Uint8Array): { read: number; written: number } {
    const bytes = encode(String(text)).subarray(0, destination.length);
    const complete = bytes.subarray(0, completeLength(bytes));
    destination.set(complete);
    return { read: host.decodeUtf8(complete, false).length, written: complete.length };
  }
}

export class TextDecoder {
  readonly encoding = 'utf-8';
  readonly fatal: boolean;
  readonly ignoreBOM: boolean;
  /** The start of a character that the next chunk completes. */
  #pending: Uint8Array = NOTHING;
  #hasBegun = false;

  constructor(label = 'utf-8', options?: { fatal?: boolean; ignoreBOM?: boolean }) {
    if (label !== 'utf-8' && !/^\s*utf-?8\s*$/i.test(label)) {
      throw new RangeError(`TextDecoder supports only UTF-8, not ${JSON.stringify(label)}`);
    }
    this.fatal = Boolean(options?.fatal);
    this.ignoreBOM = Boolean(options?.ignoreBOM);
  }

  decode(input: BufferSource = NOTHING, options?: { stream?: boolean }): string {
    const bytes = this.#pending.length > 0 ? concat([this.#pending, bytesOf(input)]) : bytesOf(input);
    const isStream = Boolean(options?.stream);
    const length = isStream ? completeLength(bytes) : bytes.length;
    const hadBegun = this.#hasBegun;
    this.#pending = isStream ? bytes.slice(length) : NOTHING;
    this.#hasBegun = isStream && (hadBegun || length > 0);
    const text = host.decodeUtf8(isStream ? bytes.subarray(0, length) : bytes, this.fatal);
    return !hadBegun && !this.ignoreBOM && text.charCodeAt(0) === 0xfeff ? text.slice(1) : text;
  }
}

/** Returns the length without an incomplete character at the end. */
function completeLength(bytes: Uint8Array): number {
  for (let back = 1; back <= Math.min(3, bytes.length); back += 1) {
    const byte = bytes[bytes.length - back] as number;
    if (byte < 0x80) break;
    // A first byte begins with as many ones as its character has bytes.
    if (byte >= 0xc0) return Math.clz32(~byte << 24) > back ? bytes.length - back : bytes.length;
  }
  return bytes.length;
}
