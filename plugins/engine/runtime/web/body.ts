// The body of a Request or Response.
import { Refusal } from '../host.ts';
import { Blob, isBlobLike } from './blob.ts';
import { bytesOf, decode, encode, isBufferSource } from './bytes.ts';
import type { Field } from './form_data.ts';
import { FormData, multipart } from './form_data.ts';
import type { Headers } from './headers.ts';
import type { Stream } from './streams.ts';
import { isStream, readAll, streamOf } from './streams.ts';
import { URLSearchParams } from './url.ts';

/** Bytes that nothing else changes, or a function that produces them. */
export type Content = Uint8Array | (() => Promise<Uint8Array>) | null;

export const TEXT_TYPE = 'text/plain;charset=UTF-8';
const FORM_TYPE = 'application/x-www-form-urlencoded';

// The class assigns these three functions, so that they can reach its private fields without being public methods.
/** Marks a body as used and returns its content. */
export let take: (body: Body) => Content;
/** Returns a body's content and leaves it unused. */
export let share: (body: Body) => Content;
export let setContent: (body: Body, content: Content) => void;

export abstract class Body {
  #content: Content = null;
  #isUsed = false;
  #stream: Stream | undefined;

  abstract readonly headers: Headers;

  static {
    take = (body) => {
      body.#requireUnused();
      body.#isUsed = body.#content !== null;
      return body.#content;
    };
    share = (body) => {
      body.#requireUnused();
      const content = body.#content;
      if (typeof content === 'function') {
        let bytes: Promise<Uint8Array> | undefined;
        body.#content = () => (bytes ??= content());
      }
      return body.#content;
    };
    setContent = (body, content) => {
      body.#content = content;
    };
  }

  get body(): Stream | null {
    if (this.#content === null) return null;
    const use = (): void => {
      this.#isUsed = true;
    };
    this.#stream ??= streamOf(async () => {
      if (this.#isUsed) throw new TypeError('the body has already been read');
      use();
      return (await read(this.#content)).slice();
    }, use);
    return this.#stream;
  }

  get bodyUsed(): boolean {
    return this.#isUsed;
  }

  async text(): Promise<string> {
    return decode(await read(take(this)));
  }

  async json(): Promise<unknown> {
    return JSON.parse(decode(await read(take(this))));
  }

  async bytes(): Promise<Uint8Array> {
    return (await read(take(this))).slice();
  }

  async arrayBuffer(): Promise<ArrayBuffer> {
    return (await read(take(this))).slice().buffer;
  }

  async blob(): Promise<Blob> {
    return new Blob([await read(take(this))], { type: this.headers.get('content-type') ?? '' });
  }

  async formData(): Promise<FormData> {
    if (!this.headers.get('content-type')?.toLowerCase().startsWith(FORM_TYPE)) {
      throw new TypeError(`formData() can only read a body of type ${FORM_TYPE}`);
    }
    const form = new FormData();
    for (const [name, value] of new URLSearchParams(await this.text())) form.append(name, value);
    return form;
  }

  #requireUnused(): void {
    if (this.#isUsed || this.#stream?.locked) throw new TypeError('the body has already been read');
  }
}

function read(content: Content): Uint8Array | Promise<Uint8Array> {
  return typeof content === 'function' ? content() : (content ?? new Uint8Array());
}

/** Converts a body that a caller passed, and sets its default `content-type`. */
export function contentOf(body: unknown, headers: Headers): Content {
  if (body === undefined || body === null) return null;
  const [content, type] = convert(body);
  if (type && !headers.has('content-type')) headers.set('content-type', type);
  return content;
}

/** Recognizes classes by their tags, so that those of polyfills work too. */
function convert(body: NonNullable<unknown>): [Content, string?] {
  if (typeof body !== 'object') return [encode(String(body)), TEXT_TYPE];
  if (isBufferSource(body)) return [bytesOf(body).slice()];
  if (isBlobLike(body)) return [async () => new Uint8Array(await body.arrayBuffer()), body.type];
  const tag = (body as Record<symbol, unknown>)[Symbol.toStringTag];
  if (tag === 'URLSearchParams') return [encode(String(body)), `${FORM_TYPE};charset=UTF-8`];
  // The package form-data has that tag too, but is a stream.
  if (tag === 'FormData' && Symbol.iterator in body) {
    const fields = [...(body as Iterable<[string, Field]>)];
    const boundary = `outboxd-${Math.random().toString(36).slice(2)}${Math.random().toString(36).slice(2)}`;
    return [() => multipart(fields, boundary), `multipart/form-data; boundary=${boundary}`];
  }
  if (isStream(body)) return [() => readAll(body), Object(body).getHeaders?.()['content-type']];
  // The standard would send "[object Object]".
  throw new Refusal('a body must be a string, bytes, a Blob, a form or a stream: convert an object with JSON.stringify');
}
