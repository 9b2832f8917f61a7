// The modules that a handler can import: the SDK, and the interfaces of the contract.
import { host, requireMessage, requireRelay, state } from '../host.ts';
import { requireDelay } from './messages.ts';
import { outboxd } from './outboxd.ts';
import { requireHashable, requireKey } from './secrets.ts';

type Functions = Record<string, (...values: never[]) => unknown>;

export function declareModules(): void {
  const { maxAttempts, deadlineMs, stepKey, traceparent, outbox, save, saved, hmacSha256, ed25519 } = host;
  const pauseKey = (delay: unknown): void => host.pauseKey(requireDelay(delay, 'bare'));
  const interfaces: Record<string, Functions> = {
    context: { maxAttempts, deadlineMs, idempotencyKey: stepKey, traceparent, outbox, pauseKey, save, saved },
    secrets: { hmacSha256: signing(hmacSha256), ed25519: signing(ed25519), sign: signing(host.sign) },
    http: { send: host.sendRequest },
    brokers: { send: host.sendToBroker, sendAll: host.sendAllToBroker, protocolOf: host.protocolOf },
    outbox: { publish: host.publish },
  };
  for (const [name, functions] of Object.entries(interfaces)) {
    const exports = guarded(functions, requireMessage);
    for (const version of ['1.0.0', '1.1.0', '1.2.0', '1.3.0']) declare(`outboxd:plugin/${name}@${version}`, exports);
  }
  declare('wasi:config/store@0.2.0-rc.1', guarded({ get: host.setting, getAll: host.settings }, requireRelay));
  declare('wasi:logging/logging@0.1.0-draft', { log: host.log });
  declare('outboxd', outboxd);
  // For the polyfills of a project's bundler.
  declare('outboxd:engine', { digest: host.digest, requireHashable, requireKey });
}

/** Wraps a function that signs, to record that a request's body may now contain a signature. */
function signing(native: Functions[string]): Functions[string] {
  return (...values) => {
    state.hasSecrets = true;
    return native(...values);
  };
}

/** Wraps each function so that `guard` runs first, and can throw if the call is not allowed yet. */
function guarded(functions: Functions, guard: (what: string) => unknown): Functions {
  const entries = Object.entries(functions).map(([name, native]) => [
    name,
    (...values: never[]) => {
      guard(`${name}()`);
      return native(...values);
    },
  ]);
  return Object.fromEntries(entries);
}

function declare(name: string, exports: object): void {
  host.declareModule(name, `export const { ${Object.keys(exports).join(', ')} } = import.meta.exports;`, exports);
}
