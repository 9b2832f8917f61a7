// A Vitest plugin that lets tests import handlers.
import { dataModule, ENTRY, PROVIDED, providedModule, TEXT_FILE } from './modules.mjs';

const PREFIX = '\0outboxd-module:';

/** @returns {{ name: string, enforce: 'pre' } & Record<'resolveId' | 'load', (id: string) => string | undefined>} */
export default function outboxd() {
  return {
    name: 'outboxd',
    enforce: 'pre',
    resolveId: (id) => (PROVIDED.test(id) ? PREFIX + id : undefined),
    load(id) {
      if (id.startsWith(PREFIX)) return providedModule(id.slice(PREFIX.length), ENTRY);
      return TEXT_FILE.test(id) ? dataModule(id) : undefined;
    },
  };
}
