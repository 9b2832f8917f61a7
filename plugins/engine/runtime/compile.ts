// Compiles a source file or a bundle to bytecode, or reports the position of its error.

import { findConditions } from './conditions.ts';
import { DATA_FILE, dataModule, withoutAttributes } from './data_files.ts';
import type { Chain } from './discards.ts';
import { findDiscards } from './discards.ts';
import { host } from './host.ts';
import type { SourceMap } from './source_maps.ts';
import { compilePlaces, ownSources } from './source_maps.ts';
import type { Mistake } from './typescript.ts';
import { decode, encode } from './web/bytes.ts';
import { nativeStack } from './web/stack.ts';

/** Why a source can't run. Without a message, it means that the source exports no `handle`. */
export interface Rejection {
  message?: string;
  line?: number;
  column?: number;
}

/** Facts about the sources that the runtime needs later, when it only has their bytecode. */
export interface Findings {
  discarded: Chain[];
  conditions: ReturnType<typeof findConditions>;
  formatsDates: boolean;
  formatsNumbers: boolean;
}

const EXPORT = /\bexport\b/;
const HANDLE = /\bhandle(?:r|Batch)?\b/;
const EXPORTS_HANDLE =
  /\bexport\s+(?:(?:async\s+)?function|const|let|var)\s+handle(?:r|Batch)?\b|\bexport\s*(?:default\s*)?\{[^}]*\bhandle(?:r|Batch)?\b/;

/** The files that a source may import, by path. */
type Files = Map<string, string>;

/** Returns the parts of the compiled code, which src/code.rs describes. `imports` lists the importable files as JSON. */
export function compile(name: string, bytes: Uint8Array, imports: Uint8Array, map?: string): { parts: Uint8Array[] } | Rejection {
  let source: string;
  try {
    if (bytes[0] === 0 || bytes[1] === 0) throw new TypeError('UTF-16 without a byte order mark');
    source = decode(bytes, true);
  } catch {
    const text = decode(bytes).replaceAll('\0', '');
    return EXPORTS_HANDLE.test(text) ? { message: 'the file is not valid UTF-8: save it as UTF-8' } : {};
  }
  if (!HANDLE.test(source) || !EXPORT.test(source)) return {};

  const listed: { path: string; text: string }[] = imports.length > 0 ? JSON.parse(decode(imports)) : [];
  const scripts = [{ path: name, text: source }, ...listed.filter(({ path }) => !DATA_FILE.test(path))];
  let own = scripts.map(({ path, text }): [string, string] => [path, text]);
  let places: Uint8Array = new Uint8Array();
  try {
    if (map !== undefined) {
      const parsed: SourceMap = JSON.parse(map);
      places = compilePlaces(name, parsed);
      own = ownSources(parsed);
    }
  } catch (error) {
    return { message: `the source map is invalid: ${(error as Error).message}` };
  }
  const modules = modulesOf([name], source, new Map(listed.map(({ path, text }) => [path, text.replace(/^\ufeff/, '')])));
  // A broken script that merely lies in the plugin folder is not an error.
  if (!Array.isArray(modules)) return EXPORTS_HANDLE.test(source) ? modules : {};
  const findings: Findings = {
    discarded: findDiscards(own),
    conditions: findConditions(own),
    formatsDates: scripts.some(({ text }) => text.includes('DateTimeFormat')),
    formatsNumbers: own.some(([, text]) => text.includes('NumberFormat')),
  };
  const hasFindings =
    findings.discarded.length + findings.conditions.length > 0 || findings.formatsDates || findings.formatsNumbers;
  return { parts: [places, encode(hasFindings ? JSON.stringify(findings) : ''), ...modules] };
}

/**
 * Compiles `source` and the files that it imports, and returns their bytecode with the imports first. `importers` is the name of
 * `source`, followed by the chain of files that import it. Compiled files are removed from `files`.
 */
function modulesOf(importers: [string, ...string[]], source: string, files: Files): Uint8Array[] | Rejection {
  const [name] = importers;
  const isTypeScript = /\.m?ts$/.test(name);
  // The host adds the name of the plugin's main file to an error. For an imported file, the message includes the position.
  const located = ({ message, line, column }: Rejection): Rejection =>
    importers.length > 1
      ? { message: `${[name, line, column].filter(Boolean).join(':')}: ${message}` }
      : { message, line, column };
  const modules: Uint8Array[] = [];
  const plain = files.size > 0 || importers.length > 1 ? withoutAttributes(source) : source;
  let script: string | Mistake | undefined;
  // QuickJS reports one missing import at a time, so compile that import and try again.
  for (;;) {
    try {
      if (DATA_FILE.test(name)) return [host.bytecode(name, dataModule(name, source))];
      script ??= isTypeScript ? typeScript().removeTypes(plain) : plain;
      if (typeof script !== 'string') return located({ message: script.message, ...position(source, script.at) });
      return [...modules, host.bytecode(name, script)];
    } catch (error) {
      if (!(error instanceof Error)) return located({ message: 'the file is too large to compile' });
      const module = /^could not load module(?: filename)? '(.*)'$/.exec(error.message)?.[1];
      if (module === undefined) {
        const [, line = 0, column = 0] = /^\s*at (?!outboxd:)[^(\n]*:(\d+):(\d+)$/m.exec(String(nativeStack(error))) ?? [];
        // Removing types keeps lines, but not columns.
        return located({
          message: `${error.name}: ${error.message}`,
          line: Number(line),
          column: isTypeScript ? 0 : Number(column),
        });
      }
      const text = files.get(module);
      if (text === undefined) return located(unknownImport(module, source, importers.includes(module)));
      files.delete(module);
      const imported = modulesOf([module, ...importers], text, files);
      if (!Array.isArray(imported)) return imported;
      modules.push(...imported);
    }
  }
}

let loaded: ReturnType<typeof host.loadTypeScript> | undefined;

function typeScript(): ReturnType<typeof host.loadTypeScript> {
  loaded ??= host.loadTypeScript();
  return loaded;
}

function unknownImport(module: string, source: string, isCircular: boolean): Rejection {
  // QuickJS has already resolved a relative path.
  const file = RegExp.escape(module.split('/').at(-1) as string);
  const found = new RegExp(`(?<=\\b(?:from|import)\\s*)["']((?:[^"'\n]*/)?${file})["']`).exec(source);
  const written = found?.[1] ?? module;
  const advice = isCircular ? 'the imports form a cycle; move what both files need into a third one' : adviceFor(written, module);
  return { message: `cannot import "${written}": ${advice}`, ...(found && position(source, found.index)) };
}

function adviceFor(written: string, resolved: string): string {
  if (/^\.\/outboxd\.[jt]s$/.test(written)) return 'import from "outboxd" instead';
  if (resolved.startsWith('../') || written.startsWith('/')) return 'it is outside the plugin folder';
  if (written.startsWith('.') && DATA_FILE.test(written)) return 'there is no such file, or its name or folder starts with a dot';
  if (/^\..*\.(?!m?[jt]s$)\w+$/.test(written))
    return 'only .ts, .js, .json, .txt, .html, .md, .csv, .sql and .xml files can be imported';
  if (written.startsWith('.')) return 'there is no such source file; write its full name, as in "./_money.ts"';
  return 'a source file can only import "outboxd" and files such as "./_money.ts"; to use packages, create a project with `outboxd plugin new NAME --lang ts`';
}

function position(source: string, at: number): { line: number; column: number } {
  const lines = source.slice(0, at).split('\n');
  return { line: lines.length, column: (lines.at(-1) ?? '').length + 1 };
}
