// node:buffer: the package `buffer`, plus the encoding base64url, which it lacks, and the engine's faster encoders.
import buffer from 'buffer/';

const { Buffer } = buffer;
const isUrl = (encoding: unknown): boolean => typeof encoding === 'string' && encoding.toLowerCase() === 'base64url';

type Method = (this: unknown, ...args: unknown[]) => unknown;

/** The base64 decoder already reads both alphabets, so only the encoding's name needs replacing. */
function acceptUrl(owner: object, names: string[]): void {
  const methods = owner as Record<string, Method>;
  for (const name of names) {
    const original = methods[name] as Method;
    // The first argument is the data, except in isEncoding.
    const first = name === 'isEncoding' ? 0 : 1;
    methods[name] = function (...args) {
      return original.apply(
        this,
        args.map((arg, index) => (index >= first && isUrl(arg) ? 'base64' : arg)),
      );
    };
  }
}
acceptUrl(Buffer, ['from', 'byteLength', 'isEncoding']);
acceptUrl(Buffer.prototype, ['write', 'fill']);

const ENCODERS: Record<string, (bytes: Uint8Array) => string> = {
  base64: (bytes) => bytes.toBase64(),
  base64url: (bytes) => bytes.toBase64({ alphabet: 'base64url', omitPadding: true }),
  hex: (bytes) => bytes.toHex(),
  utf8: (bytes) => new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes),
};

const DECODERS: Record<string, (text: string) => Uint8Array> = {
  base64: (text) => Uint8Array.fromBase64(text),
  base64url: (text) => Uint8Array.fromBase64(text, { alphabet: 'base64url' }),
  hex: (text) => Uint8Array.fromHex(text),
  utf8: (text) => new TextEncoder().encode(text),
};

const nameOf = (encoding: unknown): string => `${encoding || 'utf8'}`.toLowerCase().replace('utf-8', 'utf8');

const encode = Buffer.prototype.toString;
Buffer.prototype.toString = function (encoding?: string, start = 0, end = this.length): string {
  const native = ENCODERS[nameOf(encoding)];
  return native ? native(this.subarray(Math.max(start, 0), Math.max(end, 0))) : encode.call(this, encoding, start, end);
};

const { from, byteLength } = Buffer;
Buffer.from = (value: unknown, ...rest: unknown[]) => {
  const native = typeof value === 'string' && DECODERS[nameOf(rest[0])];
  try {
    if (native) return Object.setPrototypeOf(native(value), Buffer.prototype);
  } catch {
    // Node.js skips what is invalid, and so does the package.
  }
  return from(value, ...rest);
};
Buffer.byteLength = (value: unknown, encoding?: string): number =>
  typeof value === 'string' && nameOf(encoding) === 'utf8' ? Buffer.from(value).length : byteLength(value, encoding);

export default { ...buffer, Blob, File, atob, btoa, constants: { MAX_LENGTH: 2 ** 31 - 1, MAX_STRING_LENGTH: 2 ** 30 - 1 } };
