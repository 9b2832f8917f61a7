// Parses stack traces into *places*: a file and a line in the plugin's sources. The runtime's own frames are left out.

export interface Place {
  file: string;
  /** Meaningless in a library. */
  line: number;
  isLibrary: boolean;
}

/** Maps a position in a stack trace to its place. Returns nothing for a position in the runtime. */
export type Locator = (file: string, line: number, column: number | undefined) => Place | undefined;

interface Frame extends Place {
  name: string;
}

const FRAME = /^\s+at (?:async )?(?:(.*?) \()?(.*?)(?::(\d+)(?::(\d+))?)?\)?$/;

let locate: Locator = (file, line) =>
  !line || file.startsWith('outboxd:') || file === '<input>' ? undefined : { file, line, isLibrary: false };

export function useLocator(locator: Locator): void {
  locate = locator;
}

/** Returns the frames of a stack trace without the runtime's, the innermost first. */
export function framesOf(stack: unknown): Frame[] {
  return String(stack)
    .split('\n')
    .flatMap((text) => {
      const [, name = '', file, line = 0, column] = FRAME.exec(text) ?? [];
      const place = file && locate(file, Number(line), column ? Number(column) : undefined);
      return place ? [{ ...place, name }] : [];
    });
}

/** Returns an error's stack trace without its message, which may quote another trace. */
export function traceOf({ message, stack }: Error): string {
  return String(message).includes('\n') ? String(stack).replace(message, '') : String(stack);
}

/** Formats a frame like `handle (orders.ts:12)`. */
export function frameText({ name, file, line, isLibrary }: Frame): string {
  const where = isLibrary ? file : `${file}:${line}`;
  return name && !name.startsWith('<') ? `${name} (${where})` : where;
}

/** Formats the frames of the plugin's own code, or those of libraries if there are no others. */
export function placesOf(stack: unknown): string[] {
  const frames = framesOf(stack);
  const own = frames.filter((frame) => !frame.isLibrary);
  return (own.length > 0 ? own : frames).map(frameText);
}

/** Appends the line of the plugin that is running. */
export function withPlace(text: string): string {
  const [place] = placesOf(new Error().stack);
  return place ? `${text}, at ${place}` : text;
}

/**
 * Returns whether the caller is the plugin's own code. Libraries probe objects for all kinds of properties, which is no mistake.
 */
export function isCalledByOwnCode(): boolean {
  return framesOf(new Error().stack)[0]?.isLibrary === false;
}
