// Finds the settings that the source only uses as conditions. A setting is a string, so `false` in the manifest would count as true.
import type { Token } from './tokens.ts';
import { tokensOf } from './tokens.ts';

/** `place` is only set if the use is a condition. */
type Use = [name: string, place?: string];

/** A setting that is also compared or converted may just be tested for its presence. */
export function findConditions(sources: [string, string][]): Use[] {
  const uses = sources.flatMap(([file, text]) => (/etting\b|\benv\b/.test(text) ? usesIn(file, tokensOf(text)) : []));
  return uses.filter(([name]) => uses.every(([other, place]) => other !== name || place));
}

function usesIn(file: string, tokens: Token[]): Use[] {
  const text = (start: number, count = 1): string => Array.from({ length: count }, (_, at) => tokens[start + at]?.text).join(' ');

  /** Returns whether only the truth of the tokens from `start` to `end` matters. */
  function isCondition(start: number, end: number): boolean {
    const before = text(start - 1);
    const after = text(end + 1);
    if (/^(\??\.|[[(])$/.test(after)) return false;
    if (before === '!') return true;
    if (!/^([(,:;=?{}]|=>|&&|\|\||return)$/.test(before)) return false;
    if (after === '?' || after === '&&') return true;
    const isInTest = /^(if|while|Boolean)$/.test(text((tokens[start]?.parent ?? 0) - 1));
    return isInTest && /^(\(|&&|\|\|) (\)|\|\|)$/.test(`${before} ${after}`);
  }

  /** Returns the uses of a value. If a variable is declared with it, they are that variable's. */
  function usesOf(name: string, start: number, end: number, variable?: number): Use[] {
    const use = (at: number, last: number): Use => (isCondition(at, last) ? [name, `${file}:${tokens[at]?.line}`] : [name]);
    if (variable === undefined) return [use(start, end)];
    return tokens.flatMap((token, at) => (token.text === text(variable) && at !== variable ? [use(at, at)] : []));
  }

  return tokens.flatMap(({ parent }, at): Use[] => {
    // const { NAME } = process.env
    if (parent >= 0 && text(tokens[parent]?.pair ?? 0, 5) === '} = process . env' && /^[{,] \w/.test(text(at - 1, 2)))
      return usesOf(text(at), at, at, /^[,}]$/.test(text(at + 1)) ? at : undefined);
    if (!/^(setting|typedSetting|process)$/.test(text(at))) return [];
    const [read] = /^(\w+ \( 0 \)|process \. env (\. \w+|\[ 0 ]))/.exec(text(at, 6)) ?? [];
    if (!read) return [];
    const end = at + read.split(' ').length - 1;
    const name = /\w$/.test(read) ? text(end) : `${tokens[end - 1]?.literal?.slice(1, -1)}`;
    if (text(at) === 'typedSetting') return [[name]];
    const isDeclared = /^(?!export )\S* (const|let|var) \S+ =$/.test(text(at - 4, 4)) && /^([;,}]|\w+|)$/.test(text(end + 1));
    return usesOf(name, at, end, isDeclared ? at - 2 : undefined);
  });
}
