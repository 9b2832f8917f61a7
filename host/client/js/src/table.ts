import { Invalid } from './errors.js';

/** PostgreSQL silently cuts longer names. */
const NAME_BYTES_MAX = 63;

const PART = String.raw`([\p{Alphabetic}\p{Number}_$-]+|"(?:[^"\0]|"")+")`;
const NAME = new RegExp(`^(?:${PART}\\.)?${PART}$`, 'u');

/**
 * Schema and table, unquoted. The name is written as in outboxd's configuration: `outbox`, `billing.outbox`, `"Odd name"`.
 */
export function tableParts(name: string): [schema: string | undefined, table: string] {
  const match = NAME.exec(name);
  if (match === null) {
    throw new Invalid(
      `table ${JSON.stringify(name)} is no name: write table or schema.table, and put a part with other characters ` +
        'than letters, digits, "_", "$" and "-" in double quotes',
    );
  }
  const schema = match[1] && unquoted(match[1]);
  const table = unquoted(match[2] ?? '');
  if ([schema, table].some((part) => new TextEncoder().encode(part).length > NAME_BYTES_MAX)) {
    throw new Invalid(`table ${JSON.stringify(name)}: a name has at most ${NAME_BYTES_MAX} bytes`);
  }
  return [schema, table];
}

function unquoted(part: string): string {
  return part.startsWith('"') ? part.slice(1, -1).replaceAll('""', '"') : part;
}
