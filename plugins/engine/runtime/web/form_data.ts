// FormData, and its encoding as multipart/form-data.
import { Refusal } from '../host.ts';
import type { BlobLike } from './blob.ts';
import { Blob, File, isBlobLike } from './blob.ts';
import { concat, encode } from './bytes.ts';
import { appendPair, PairList, setPair, stringOf } from './pair_list.ts';

export type Field = string | BlobLike;

export class FormData extends PairList<Field> {
  append(name: unknown, value: unknown, fileName?: string): void {
    appendPair(this, name, fieldOf(value, fileName));
  }

  set(name: unknown, value: unknown, fileName?: string): void {
    setPair(this, name, fieldOf(value, fileName));
  }
}

function fieldOf(value: unknown, fileName: string | undefined): Field {
  if (!isBlobLike(value)) {
    if (fileName !== undefined) throw new Refusal('a form field with a file name must be a Blob: write new Blob([bytes])');
    return stringOf(value);
  }
  if (value.name !== undefined && fileName === undefined) return value;
  const [name, type] = [fileName ?? 'blob', value.type];
  return value instanceof Blob ? new File([value], name, { type }) : { name, type, arrayBuffer: () => value.arrayBuffer() };
}

export async function multipart(fields: [string, Field][], boundary: string): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  for (const [name, value] of fields) {
    const head = `--${boundary}\r\nContent-Disposition: form-data; name="${escaped(withCrLf(name))}"`;
    if (typeof value === 'string') {
      chunks.push(encode(`${head}\r\n\r\n${withCrLf(value)}\r\n`));
    } else {
      const type = value.type.replace(/[\r\n]/g, '') || 'application/octet-stream';
      chunks.push(encode(`${head}; filename="${escaped(value.name ?? 'blob')}"\r\nContent-Type: ${type}\r\n\r\n`));
      chunks.push(new Uint8Array(await value.arrayBuffer()), encode('\r\n'));
    }
  }
  return concat([...chunks, encode(`--${boundary}--\r\n`)]);
}

function withCrLf(text: string): string {
  return text.replace(/\r\n|\r|\n/g, '\r\n');
}

function escaped(text: string): string {
  return text.replace(/["\r\n]/g, encodeURIComponent);
}
