/** The code in the guides, which tests run as it stands. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** The blocks of JavaScript and TypeScript in a text. */
export function examples(text: string): string[] {
  return [...text.matchAll(/```(?:java|type)script\n(.*?)```/gs)].map((match) => String(match[1]));
}

/** The one block of a guide, or of its further examples, that contains `marker`. */
export function example(guide: string, marker: string): string {
  const guides = String(process.env['GUIDES']);
  const files = [join(guides, guide), join(guides, '../../tests/clients/examples', guide)].filter((file) => existsSync(file));
  const found = files.flatMap((file) => examples(readFileSync(file, 'utf8'))).filter((each) => each.includes(marker));
  assert.equal(found.length, 1, `blocks with ${JSON.stringify(marker)} in ${guide}`);
  return String(found[0]);
}

/** Imports source code as a module. */
export function load<Exports>(source: string): Promise<Exports> {
  const file = join(process.cwd(), `example-${randomUUID()}.js`);
  writeFileSync(file, source);
  return import(file);
}
