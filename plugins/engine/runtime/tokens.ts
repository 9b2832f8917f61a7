// Splits JavaScript or TypeScript into tokens, and pairs its brackets. Unlike a parser, it accepts any dialect.

export interface Token {
  /** `0` for any literal. A template's `${` is `[`, and its `}` is `]`. */
  text: string;
  /** A literal's source, with its quotes. */
  literal?: string;
  line: number;
  /** The index of the enclosing bracket, or -1. */
  parent: number;
  /** The index of the matching bracket, or the token's own. */
  pair: number;
}

const TOKEN =
  /(\s+|\/\/.*|\/\*[\s\S]*?\*\/)|("[^"\\\n]*(?:\\[\s\S][^"\\\n]*)*"|'[^'\\\n]*(?:\\[\s\S][^'\\\n]*)*')|[\w$#\x80-\uffff]+|=>|[=!]==?|[<>]=|\?[.?]|&&|\|\||\+\+|--|\.{3}|./y;
const REGEX_LITERAL = /\/(?:[^/\\[\n]|\\.|\[(?:[^\]\\\n]|\\.)*\])+\/\w*/y;
const TEMPLATE_PART = /[`}](?:[^`\\$]+|\\[\s\S]?|\$(?!\{))*(?:`|\$\{|$)/y;
/** A longer file is a bundle of libraries, which would take seconds to search. */
const SOURCE_LENGTH_MAX = 256 << 10;
/** Words that an operand follows. */
const OPERATOR = /^(as|await|case|default|delete|in|instanceof|new|of|return|satisfies|throw|typeof|void|yield)$/;

export function isWord(text: string): boolean {
  return /^[\w$#\x80-\uffff]/.test(text);
}

/** Returns whether an expression or a statement can end with this token. */
export function canEnd(text: string): boolean {
  return isWord(text) ? !OPERATOR.test(text) : /^([)\]}]|\+\+|--)$/.test(text);
}

/** Returns no tokens if the brackets don't match, since something was then misread. */
export function tokensOf(source: string): Token[] {
  if (source.length > SOURCE_LENGTH_MAX) return [];
  const tokens: Token[] = [];
  const open: number[] = [];
  let line = 1;
  let at = 0;
  let isBalanced = true;

  function read(pattern: RegExp): RegExpExecArray | null {
    pattern.lastIndex = at;
    return pattern.exec(source);
  }

  function add(text: string, literal?: string): void {
    let pair = tokens.length;
    if (')]}'.includes(text)) {
      pair = open.pop() ?? -1;
      const opening = tokens[pair];
      if (opening) opening.pair = tokens.length;
      else isBalanced = false;
    }
    tokens.push({ text, literal, line, parent: open.at(-1) ?? -1, pair });
    if ('([{'.includes(text)) open.push(pair);
  }

  while (at < source.length) {
    const char = source[at];
    let [text, space, literal] = read(TOKEN) as RegExpExecArray;
    if (char === '`' || (char === '}' && tokens[open.at(-1) ?? -1]?.text === '[')) {
      [text] = read(TEMPLATE_PART) as RegExpExecArray;
      add(char === '`' ? '0' : ']', text);
      if (text.endsWith('${')) add('[');
    } else if (!space) {
      if (text === '/' && !canEnd(tokens.at(-1)?.text ?? ';')) literal = read(REGEX_LITERAL)?.[0];
      add(literal ? '0' : text, literal);
      text = literal ?? text;
    }
    at += text.length;
    if (text.includes('\n')) line += text.split('\n').length - 1;
  }
  return isBalanced && open.length === 0 ? tokens : [];
}
