// The parts of Sucrase that typescript.ts assembles.

declare module 'sucrase/dist/esm/*';

declare module 'sucrase/dist/esm/TokenProcessor' {
  export default class TokenProcessor {
    constructor(code: string, tokens: unknown[], isFlow: boolean, disableESTransforms: boolean, helperManager: unknown);
    currentTokenCode(): string;
    replaceToken(code: string): void;
    replaceTokenTrimmingLeftWhitespace(code: string): void;
  }
}
