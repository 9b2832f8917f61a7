// Maps positions in a bundle to the files that it was built from.
import { host } from './host.ts';
import type { Locator } from './places.ts';
import { concat, decode, encode } from './web/bytes.ts';

export interface SourceMap {
  sources: string[];
  sourcesContent?: (string | null)[];
  mappings: string;
  ignoreList?: number[];
}

interface Files {
  bundle: string;
  sources: string[];
  /** Nonzero for each source that is a library. */
  libraries: number[];
}

/** A row has four 32-bit integers: the line and column in the bundle, the source's index, and the line in that source. */
const ROW_BYTES = 16;

/** Returns the name and the text of each source that is not a library, if the map contains it. */
export function ownSources(map: SourceMap): [string, string][] {
  const libraries = librariesOf(map);
  return map.sources.flatMap((name, at) => (libraries[at] ? [] : [[name, map.sourcesContent?.[at] ?? '']]));
}

function librariesOf({ sources, ignoreList = [] }: SourceMap): number[] {
  return sources.map((source, at) => Number(source.includes('node_modules/') || ignoreList.includes(at)));
}

/** Returns `Files` as a line of JSON, followed by the table of src/source_map.rs. Throws if the source map is invalid. */
export function compilePlaces(bundle: string, map: SourceMap): Uint8Array {
  const { sources, mappings } = map;
  const libraries = librariesOf(map);
  const table = host.decodeMappings(mappings, Uint8Array.from(libraries));
  if (!table) throw new Error('its mappings cannot be decoded');
  return concat([encode(`${JSON.stringify({ bundle, sources, libraries } satisfies Files)}\n`), table]);
}

/** Returns a locator for the result of `compilePlaces`, which is parsed only when the first stack trace needs it. */
export function locatorOf(places: Uint8Array): Locator {
  let locate: Locator | undefined;
  return (file, line, column) => {
    locate ??= parseLocator(places);
    return locate(file, line, column);
  };
}

function parseLocator(places: Uint8Array): Locator {
  const end = places.indexOf(10);
  const { bundle, sources, libraries }: Files = JSON.parse(decode(places.subarray(0, end)));
  const table = new DataView(places.buffer, places.byteOffset + end + 1, places.length - end - 1);
  const cell = (row: number, at: number): number => table.getInt32(row * ROW_BYTES + at * 4, true);

  return (file, line, column) => {
    // `error.stack` is already mapped.
    if (file !== bundle || column === undefined)
      return sources.includes(file) ? { file, line, isLibrary: libraries[sources.indexOf(file)] === 1 } : undefined;
    // QuickJS counts the columns of the first line from zero, and those of the others from one.
    const offset = line === 1 ? column : column - 1;
    // Finds the number of rows that begin at or before the position. The table counts from zero.
    let [low, high] = [0, table.byteLength / ROW_BYTES];
    while (low < high) {
      const row = (low + high) >> 1;
      if ((cell(row, 0) - (line - 1) || cell(row, 1) - offset) <= 0) low = row + 1;
      else high = row;
    }
    if (low === 0) return undefined;
    const source = cell(low - 1, 2);
    const name = sources[source];
    return name === undefined ? undefined : { file: name, line: cell(low - 1, 3) + 1, isLibrary: libraries[source] === 1 };
  };
}
