// What the runtime uses beyond TypeScript's own declarations.

/** QuickJS provides it. */
declare class DOMException extends Error {
  constructor(message?: string, name?: string);
}

/** outboxd.d.ts refers to the global. */
type URL = import('./web/url.ts').URL;
