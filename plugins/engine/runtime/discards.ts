// Finds the calls of `retry` and `cancel` whose result the source discards.
//
// A handler that writes `retry(…)` without `throw` would have its message count as delivered. At run time, that looks the same as
// a failure that was created and then not needed. So this file scans the tokens at compile time for each call's *fate*: whether its
// result is used or discarded. After a delivery, outcomes.ts compares the stack traces of the failures that were created with these
// calls. Whatever the scan doesn't understand counts as a use.
import type { Token } from './tokens.ts';
import { canEnd, isWord, tokensOf } from './tokens.ts';

export interface Lines {
  file: string;
  first: number;
  last: number;
}

/** A call that creates a failure, followed by its callers. The fate applies only if a stack trace matches all of them. */
export type Chain = Lines[];

/** What becomes of an expression's value. */
type Fate = 'used' | 'discarded' | { returnedBy: string };

/** A call of a function, or its use as a callback. */
interface Mention extends Lines {
  fate: Fate;
}

const CREATORS = ['retry', 'throttled', 'cancel', 'sendAllToBroker'];
const NOT_THROWN = /(?<!\bthrow )\b(retry|throttled|cancel|sendAllToBroker)\s*([()]|as\b)/;
const INFIX = /^(as|in|instanceof|of|satisfies)$/;
const CONTROL = /^(await|catch|for|if|switch|while)$/;
const DROPS_RESULTS = /^(forEach|finally|queueMicrotask|setImmediate|setInterval|setTimeout)$/;
const KEEPS_RESULTS = /^(catch|flatMap|map|then)$/;
const CALLERS_MAX = 4;

/** `sources` has the plugin's own files by name. */
export function findDiscards(sources: [string, string][]): Chain[] {
  if (!sources.some(([, text]) => NOT_THROWN.test(text))) return [];
  const files = sources.map(([name, text]) => new File(name, text));
  const known = new Map<string, Mention[]>();

  function mentionsOf(name: string): Mention[] {
    const names = new Set([name, ...files.flatMap((file) => file.aliasesOf(name))]);
    const mentions = known.get(name) ?? files.flatMap((file) => file.mentionsOf(names));
    known.set(name, mentions);
    return mentions;
  }

  /**
   * Returns the chains that start at these calls and discard their result. A stack trace can't tell two calls on one line apart,
   * so a line counts only if all its calls do that.
   */
  function chainsOf(mentions: Mention[], depth: number): Chain[] {
    const callers = mentions.map(({ fate }) => callersOf(fate, depth));
    const uses = mentions.filter((_, at) => callers[at]?.length === 0);
    return mentions.flatMap(({ file, first, last }, at) => {
      if (uses.some((use) => use.file === file && use.first <= last && first <= use.last)) return [];
      return (callers[at] ?? []).map((chain) => [{ file, first, last }, ...chain]);
    });
  }

  /** Returns the chains of callers that discard a value. `[[]]` means that it is always discarded, and `[]` never. */
  function callersOf(fate: Fate, depth: number): Chain[] {
    if (typeof fate === 'string') return fate === 'discarded' ? [[]] : [];
    if (depth === CALLERS_MAX || /^handle(Batch)?$/.test(fate.returnedBy)) return [];
    const mentions = mentionsOf(fate.returnedBy);
    const chains = chainsOf(mentions, depth + 1);
    // After an `await`, a stack trace lacks the caller. That doesn't matter if all of them do the same with the result.
    const isAlways = chains.length > 0 && chains.filter((chain) => chain.length === 1).length === mentions.length;
    return isAlways ? [[]] : chains;
  }

  return chainsOf(CREATORS.flatMap(mentionsOf), 0);
}

/** One source file. Its methods take and return indexes of tokens. */
class File {
  readonly #name: string;
  readonly #tokens: Token[];

  constructor(name: string, source: string) {
    this.#name = name;
    this.#tokens = tokensOf(source);
  }

  aliasesOf(name: string): string[] {
    return this.#tokens.flatMap(({ text }, at) => (text === name && this.#text(at + 1) === 'as' ? [this.#text(at + 2)] : []));
  }

  /** Finds the uses of the named functions, except for their imports and definitions. */
  mentionsOf(names: Set<string>): Mention[] {
    return this.#tokens.flatMap(({ text, line, parent }, at) => {
      if (!names.has(text) || /^(const|function|import|let|var)$/.test(this.#text(at - 1))) return [];
      const isListed = /^(import|export)$/.test(this.#text(parent - 1)) && !/^(default|handle(r|Batch)?)$/.test(text);
      if (isListed) return [];
      const end = this.#text(at + 1) === '(' ? this.#token(at + 1).pair : at;
      const isMethod = end > at && (this.#text(end + 1) === '{' || (this.#text(end + 1) === ':' && this.#startsStatement(at)));
      if (isMethod) return [];
      const fate = end > at ? this.#fate(at, end) : this.#fateOfCallback(at);
      return [{ file: this.#name, first: line, last: this.#token(end).line, fate }];
    });
  }

  #token(at: number): Token {
    return this.#tokens[at] ?? { text: ';', line: 0, parent: -1, pair: at };
  }

  #text(at: number): string {
    return this.#token(at).text;
  }

  /** Returns the previous token. If that closes a bracket, returns the opening one. */
  #previous(at: number): number {
    return Math.min(this.#token(at - 1).pair, at - 1);
  }

  #startsStatement(at: number): boolean {
    const before = this.#text(at - 1);
    return before === ';' || before === '{' || (canEnd(before) && isWord(this.#text(at)) && !INFIX.test(this.#text(at)));
  }

  /** The fate of the expression from `start` to `end`. Walks backwards through the statement to find what takes its value. */
  #fate(start: number, end: number): Fate {
    const after = this.#text(end + 1);
    if (after === '.' && /^(catch|finally)$/.test(this.#text(end + 2))) return this.#fate(start, this.#token(end + 3).pair);
    if (!/^[;,:)\]}]$/.test(after) && !this.#startsStatement(end + 1)) return 'used';
    const { parent } = this.#token(start);
    let hasLabel = false;
    for (let at = start; !this.#startsStatement(at); at = this.#previous(at)) {
      const before = this.#text(at - 1);
      if (before === 'return') return this.#fateOfReturn(at);
      if (before === '=>') return this.#fateOfResult(at - 1);
      if (before === '=') return this.#isUnusedVariable(at - 2) ? 'discarded' : 'used';
      if (/^[,([]$/.test(before)) return this.#fateInside(parent);
      if (/^(throw|yield|\.{3})$/.test(before)) return 'used';
      if (before === ':') hasLabel = true;
      if (before === '?' || (/^(case|default)$/.test(before) && this.#text(parent - 1) === ')')) hasLabel = false;
    }
    // A colon without `?` or `case` belongs to an object's property.
    return hasLabel || this.#text(parent) === '(' ? 'used' : 'discarded';
  }

  #isUnusedVariable(at: number): boolean {
    const isDeclared = /^(const|let|var)$/.test(this.#text(at - 1)) && this.#text(at - 2) !== 'export';
    return isDeclared && this.#tokens.filter(({ text }) => text === this.#text(at)).length === 1;
  }

  /** The fate of a value inside the bracket at `open`. Parentheses, an array and `Promise.all` pass it on. */
  #fateInside(open: number): Fate {
    const isPromise = this.#text(open - 3) === 'Promise' && /^(all|allSettled|resolve)$/.test(this.#text(open - 1));
    const isPlain = /^[([]$/.test(this.#text(open)) && /^([(:?]|=>|return)$/.test(this.#text(open - 1));
    return isPromise || isPlain ? this.#fate(open, this.#token(open).pair) : 'used';
  }

  /** The fate of a returned value. Walks outwards through the blocks to the function that returns it. */
  #fateOfReturn(inside: number): Fate {
    const block = this.#token(inside).parent;
    if (block < 0) return 'used';
    if (this.#text(block - 1) === '=>') return this.#fateOfResult(block - 1);
    if (/^([;:{]|catch|do|else|finally|try)$/.test(this.#text(block - 1))) return this.#fateOfReturn(block);
    const name = this.#nameBefore(block);
    if (CONTROL.test(this.#text(name))) return this.#fateOfReturn(block);
    const isExpression = this.#text(this.#token(block).parent) === '(' || this.#text(name) === 'function';
    if (isExpression) return this.#fateOfResult(block);
    return isWord(this.#text(name)) ? { returnedBy: this.#text(name) } : 'used';
  }

  /** Finds the name or keyword before a block, skipping a return type, the parameters and the type parameters. */
  #nameBefore(body: number): number {
    let at = this.#previous(body);
    while (at >= 0 && this.#text(at) !== '(') at = this.#previous(at);
    if (this.#text(at - 1) === '>') while (at >= 0 && this.#text(at) !== '<') at = this.#previous(at);
    return at - 1;
  }

  /** The fate of what a function expression returns. `body` is its arrow or its brace. */
  #fateOfResult(body: number): Fate {
    for (let at = body; !/^([;{[]|=>|return)$/.test(this.#text(at - 1)); at = this.#previous(at)) {
      if (/^[,(]$/.test(this.#text(at - 1))) return this.#fateOfCallback(at);
      if (this.#text(at - 1) !== '=') continue;
      return /^(const|let|var)$/.test(this.#text(at - 3)) ? { returnedBy: this.#text(at - 2) } : 'used';
    }
    return 'used';
  }

  /** The fate of what a callback returns, which depends on the function that it is passed to. */
  #fateOfCallback(at: number): Fate {
    const open = this.#token(at).parent;
    if (this.#text(open) !== '(' || !/^[,(]$/.test(this.#text(at - 1))) return 'used';
    if (DROPS_RESULTS.test(this.#text(open - 1))) return 'discarded';
    return KEEPS_RESULTS.test(this.#text(open - 1)) ? this.#fate(open, this.#token(open).pair) : 'used';
  }
}
