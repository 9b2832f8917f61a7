// Connects bodies to ReadableStream, which the engine does not have but a project's build can add.
import { bytesOf, concat, encode } from './bytes.ts';

export interface Stream {
  readonly locked: boolean;
  getReader(): { read(): Promise<{ done: boolean; value?: unknown }> };
}

interface Controller {
  enqueue(chunk: Uint8Array): void;
  close(): void;
}

/** A Node.js stream of the old kind, which can't be iterated. The package form-data is one. */
interface Emitter {
  on(event: string, listener: (value: unknown) => void): Emitter;
  resume(): void;
}

type StreamClass = new (source: object, strategy: object) => Stream;

/** Returns a stream that calls `read` at its first read. */
export function streamOf(read: () => Promise<Uint8Array>, cancel?: () => void): Stream {
  const { ReadableStream } = globalThis as { ReadableStream?: StreamClass };
  if (!ReadableStream) return onlyCancellable(cancel);
  const pull = async (controller: Controller): Promise<void> => {
    const bytes = await read();
    if (bytes.length > 0) controller.enqueue(bytes);
    controller.close();
  };
  return new ReadableStream({ pull, cancel }, { highWaterMark: 0 });
}

/** Code that doesn't need a response's body cancels it, to free the connection. */
function onlyCancellable(cancel?: () => void): Stream {
  const fail = (): never => {
    throw new TypeError('streams are unavailable: read the body with text(), json() or bytes()');
  };
  const readers = { getReader: fail, pipeThrough: fail, pipeTo: fail, tee: fail, values: fail, [Symbol.asyncIterator]: fail };
  return Object.assign({ locked: false, cancel: async () => cancel?.() }, readers);
}

export function isStream(value: object): value is Stream | AsyncIterable<unknown> | Emitter {
  return typeof (value as Stream).getReader === 'function' || Symbol.asyncIterator in value || 'pipe' in value;
}

/** Reads a web stream, a Node.js stream or an async generator to its end. */
export async function readAll(stream: Stream | AsyncIterable<unknown> | Emitter): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  const add = (chunk: unknown): number => chunks.push(typeof chunk === 'string' ? encode(chunk) : bytesOf(chunk).slice());
  if ('getReader' in stream) {
    const reader = stream.getReader();
    for (let next = await reader.read(); !next.done; next = await reader.read()) add(next.value);
  } else if (Symbol.asyncIterator in stream) for await (const chunk of stream) add(chunk);
  else await new Promise((resolve, reject) => stream.on('data', add).on('end', resolve).on('error', reject).resume());
  return concat(chunks);
}
