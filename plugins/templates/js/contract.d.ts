// Types of the modules that the host provides. `outboxd.ts` has short forms of the first ones; import the rest if you need it.

declare module 'outboxd:plugin/context@1.1.0' {
  /** The attempt that is the last, or nothing if the policy has no end. */
  export function maxAttempts(): number | undefined;
  /** Until the host ends this call. */
  export function deadlineMs(): number;
  /** The same for every attempt of this step: it changes with each checkpoint. */
  export function idempotencyKey(): string;
  export function traceparent(): string | undefined;
  /** Asks the host to hold the messages of this message's key for this time. */
  export function pauseKey(forMs: number): void;
  export function save(checkpoint: Uint8Array): void;
  export function saved(): Uint8Array | undefined;
}

declare module 'outboxd:plugin/brokers@1.1.0' {
  export interface Outgoing {
    destination: string;
    key?: string;
    id?: string;
    headers: [string, string][];
    body?: Uint8Array;
  }
  /** Throws `denied`, `refused`, `unavailable` or `unknown`. */
  export function send(broker: string, message: Outgoing): void;
  export function protocolOf(broker: string): 'kafka' | 'amqp' | 'nats' | 'redis' | undefined;
}

declare module 'outboxd:plugin/outbox@1.1.0' {
  export interface NewMessage {
    topic: string;
    key?: string;
    payload: Uint8Array;
    headers: [string, string][];
    delayMs: number;
  }
  export function publish(message: NewMessage): void;
}

declare module 'outboxd:plugin/secrets@1.1.0' {
  /** Throws `unavailable` or `wrong-kind`. */
  export function hmacSha256(secret: string, data: Uint8Array): Uint8Array;
  export function ed25519(secret: string, data: Uint8Array): Uint8Array;
}

declare module 'outboxd:plugin/http@1.1.0' {
  export interface Request {
    method: string;
    url: string;
    headers: [string, string][];
    body: Uint8Array;
    timeoutMs?: number;
  }
  export interface Response {
    status: number;
    /** Names in lower case. */
    headers: [string, string][];
    body: Uint8Array;
  }
  export function send(request: Request): Response;
}

// The build takes the names of contract 1.0 too.
declare module 'outboxd:plugin/context@1.0.0' {
  export * from 'outboxd:plugin/context@1.1.0';
}
declare module 'outboxd:plugin/http@1.0.0' {
  export * from 'outboxd:plugin/http@1.1.0';
}
declare module 'outboxd:plugin/secrets@1.0.0' {
  export * from 'outboxd:plugin/secrets@1.1.0';
}

declare module 'wasi:config/store@0.2.0-rc.1' {
  export function get(key: string): string | undefined;
  export function getAll(): [string, string][];
}

declare module 'wasi:logging/logging@0.1.0-draft' {
  export type Level = 'trace' | 'debug' | 'info' | 'warn' | 'error' | 'critical';
  export function log(level: Level, context: string, message: string): void;
}

declare module 'wasi:cli/exit@0.2.12' {
  export function exit(status: { tag: 'ok' | 'err' }): void;
}

declare module 'wasi:cli/stderr@0.2.12' {
  /** Takes 4 KiB at once. */
  export function getStderr(): { blockingWriteAndFlush(bytes: Uint8Array): void };
}

declare module 'wasi:clocks/monotonic-clock@0.2.12' {
  /** In nanoseconds. */
  export function subscribeDuration(ns: number): { block(): void };
}

declare module 'wasi:random/random@0.2.12' {
  export function getRandomBytes(count: number): Uint8Array;
}

/** The project's handler: the build says which file that is. */
declare module 'project' {
  export const handle: unknown;
  export const handler: { handle?: unknown } | undefined;
  const other: { handle?: unknown } | undefined;
  export default other;
}
