// Types of the modules that outboxd provides to JavaScript and TypeScript handlers.

declare module 'outboxd' {
  export interface Message {
    /** A UUID that is the same on every attempt. */
    id: string;
    topic: string;
    key?: string;
    /** The bytes that the producer wrote. Use `jsonOf` to parse them. */
    payload: Uint8Array<ArrayBuffer>;
    /** `application/json`, unless the payload is binary. */
    contentType: string;
    headers: [string, string][];
    /** Starts at 1. */
    attempt: number;
    createdAtMs: number;
  }

  /** An HTTP response. */
  export interface Answer {
    status: number;
    /** Names are lowercase. */
    headers: [string, string][];
    /** Reading it retries the message if a successful response is incomplete. */
    text: string;
    /** The delay that `Retry-After` asks for, if any. */
    retryAfterMs?: number;
  }

  /** What `get`, `post` and `request` return. */
  export interface HttpResponse extends Answer {
    /** Whether the status is 200 to 299. */
    readonly ok: boolean;
    /** Parses the body, with a `bigint` for an integer beyond 2^53. Retries the message if it is not JSON. */
    // biome-ignore lint/suspicious/noExplicitAny: like JSON.parse, since the handler knows what it reads
    json(): any;
  }

  export type Headers = Record<string, string>;

  /** A time with a unit, such as `'500ms'`, `'30s'`, `'5m'`, `'1h 30m'` or `'2d'`, or milliseconds. A retry ignores a number below 1000. */
  export type Delay = string | number;

  /** What `retry` and `cancel` return. Throw it. */
  export interface Failure extends Error {
    readonly tag: 'retry' | 'cancel';
    readonly val: string | { reason: string; afterMs?: number };
  }

  /** What became of one message of a batch. `undefined` means that it was delivered. */
  export type Outcome = Failure | undefined;

  /**
   * The type of the optional export `handleBatch`, which receives the messages if the manifest has `[batch]`. Return nothing if all were
   * delivered, or one outcome for each in the same order. A thrown `retry` applies to all. Any other exception, even a `cancel`, splits
   * the batch until the message that causes it is alone. The array is frozen.
   */
  export type BatchHandler = (messages: readonly Message[]) => BatchResult | Promise<BatchResult>;
  // biome-ignore lint/suspicious/noConfusingVoidType: a function without `return` has this type
  export type BatchResult = void | (Outcome | void)[] | PromiseSettledResult<Outcome | void>[];

  /** Other brokers refuse a message with these options. */
  export interface KafkaOptions {
    /** Defaults to the key's partition. */
    partition?: number;
    /** The record's timestamp, since the epoch. Defaults to the time of sending. */
    timestampMs?: number;
    /** `json` writes the key as Kafka Connect's `JsonConverter` writes a string. `hex` decodes it to bytes. */
    keyConverter?: 'string' | 'json' | 'hex';
    /** The JSON text of the schema, for a `JsonConverter` with `schemas.enable`. */
    keySchema?: string;
    valueConverter?: 'string' | 'json';
    valueSchema?: string;
  }

  export interface SendOptions extends KafkaOptions {
    /** Kafka chooses the partition by it. Only Kafka takes bytes that are not UTF-8. */
    key?: string | number | bigint | Uint8Array;
    /** The ID for deduplication. The default follows the destination, key and body. */
    id?: string;
    headers?: Headers | [string, string][];
  }

  export interface BrokerMessage extends SendOptions {
    destination: string;
    body: unknown;
    /** The ID for deduplication, such as `message.id`. */
    id: string;
  }

  export interface JwtOptions {
    /** The name of a secret that holds a private key in PEM format, or a Google service account's JSON key. */
    secret: string;
    algorithm: 'RS256' | 'PS256' | 'ES256' | 'ES384' | 'EdDSA' | 'HS256';
    /** Further fields of the token's header, such as `kid`. */
    header?: Record<string, unknown>;
  }

  export interface PublishOptions {
    key?: string | number | bigint;
    headers?: Headers | [string, string][];
    /** The delay before the first attempt, such as `'5m'`. */
    delay?: Delay;
    /** The same in milliseconds. */
    delayMs?: number;
    /** Makes the payload binary, unless it is `application/json`. The payload must then be bytes or a string. */
    contentType?: string;
  }

  /** Throw the result to retry the message after `delay`, such as `'30s'`, or after the topic's backoff delay. */
  export function retry(reason: unknown, delay?: Delay): Failure;
  /**
   * Like `retry`, and tells the relay that the target throttled your latest request, which had no effect. Call it before the next
   * request. The relay recognizes HTTP 429 by itself.
   */
  export function throttled(reason: unknown, delay?: Delay): Failure;
  /** Throw the result to dead-letter the message, with `reason` as its error. */
  export function cancel(reason: unknown): Failure;

  /**
   * Parses the payload. Cancels the message if it is not JSON. An integer beyond 2^53 is a `bigint`, as with `JSON.parse` in a
   * handler, and `JSON.stringify` writes its digits.
   */
  // biome-ignore lint/suspicious/noExplicitAny: like JSON.parse, since the handler knows what it reads
  export function jsonOf(message: Message): any;
  /** Returns a value of `[settings]` in the manifest, always as a string. Retries the message if it is missing. */
  export function setting(name: string): string;
  /** Like `setting`, but returns a boolean or a number if the manifest has one. `T` is not checked. */
  export function typedSetting<T extends string | number | boolean = string | number | boolean>(name: string): T;
  /** Returns a placeholder for a request's URL or headers. The host fills in the secret, so the plugin never sees it. */
  export function secret(name: string): string;
  /** Returns a secret's value, for a body or a library that signs. The manifest and outboxd.toml must both list it in `read_secrets`. */
  export function readSecret(name: string): string;
  /** Returns a JSON Web Token with exactly these claims. The host signs it, so the plugin never sees the key. */
  export function signJwt(claims: object, options: JwtOptions): string;
  /** Returns the name of the message's outbox, such as `tenants/acme`, or `undefined` if the relay has a single `database`. */
  export function outboxName(): string | undefined;
  /** Writes a line to the relay's log. */
  export function log(text: unknown, ...values: unknown[]): void;
  /** Returns a random UUID. */
  export function uuid(): string;
  /**
   * Returns a UUID that depends only on the message's ID and `name`, so it is the same on every attempt. Pass it to an API or its SDK
   * as the idempotency key, with a different name for each operation. In a batch, also pass the message.
   */
  export function idempotencyKey(name: string, message?: Message): string;

  export function get(url: string | URL, headers?: Headers): HttpResponse;
  /** POSTs a value as JSON. A `Uint8Array`, such as `message.payload`, is sent unchanged. Use `fetch` for forms and blobs. */
  export function post(url: string | URL, value: unknown, headers?: Headers): HttpResponse;
  /**
   * Sends a request and returns the response, whatever its status. Retries the message if there is no response. Unless you set
   * `idempotency-key`, it gets a default key, which follows its method, URL and body.
   */
  export function request(method: string, url: string | URL, headers?: Headers, body?: string | Uint8Array): HttpResponse;

  /**
   * Sends a message and waits for the broker's confirmation. Strings and bytes are sent unchanged, `null` is a Kafka tombstone, and
   * anything else is sent as JSON. Throws a `cancel` if the broker rejects the message itself, and a `retry` for other failures.
   */
  export function sendToBroker(broker: string, destination: string, body: unknown, options?: SendOptions): void;
  /** Sends up to 1,000 messages without waiting in between. Returns for each the failure that `sendToBroker` would throw, if any. */
  export function sendAllToBroker(broker: string, messages: BrokerMessage[]): Outcome[];

  export type RedisCommand = readonly (string | number | bigint)[];
  export interface RedisOptions {
    /** Redis runs the commands once for this ID. By default, it depends on the message and the commands. */
    id?: string;
    /** Writes nothing, and throws a `retry`, while this hash has this field. */
    unless?: [hash: string, field: string];
  }
  /** Runs commands such as `['LPUSH', 'jobs', '7']` together, on keys in `[grants.redis]`. Throws as `sendToBroker` does. */
  export function writeToRedis(broker: string, commands: RedisCommand[], options?: RedisOptions): void;

  /**
   * Publishes a message in the transaction that marks this one delivered. Bytes are stored unchanged, and anything else as JSON. If
   * the message is invalid or not granted, the host ends the attempt.
   */
  export function publish(topic: string, payload: unknown, options?: PublishOptions): void;
  /** Saves a checkpoint as JSON, for `saved` in a later attempt. It begins a new step, which has its own default idempotency keys. */
  export function save(value: unknown): void;
  /** Returns the message's latest checkpoint, parsed as by `jsonOf`, or `undefined`. Call it before the first request. */
  // biome-ignore lint/suspicious/noExplicitAny: like JSON.parse, since the handler knows what it saved
  export function saved<T = any>(): T | undefined;
}

/** Runs a handler in Node.js with a fake host. Importing it cuts the test file off from the network. */
declare module 'outboxd/testing' {
  import type { Headers } from 'outboxd';

  // biome-ignore lint/suspicious/noExplicitAny: like JSON.parse, since the test knows what it expects
  type Json = any;
  type Handler = (message: never) => unknown;

  export interface TestMessage {
    /** Bytes are passed unchanged, and so is a string with a `contentType`. Anything else is passed as JSON. */
    payload?: unknown;
    id?: string;
    topic?: string;
    key?: string;
    headers?: Headers;
    contentType?: string;
    attempt?: number;
    createdAtMs?: number;
  }

  export interface Reply {
    /** Defaults to 200. */
    status?: number;
    headers?: Headers;
    /** Strings and bytes are returned unchanged, and anything else as JSON. */
    body?: unknown;
    error?: 'dns' | 'connect' | 'tls' | 'timeout';
  }

  export interface Given {
    message?: TestMessage;
    /** For `handleBatch`. */
    messages?: TestMessage[];
    /** With the types that they have in the manifest. */
    settings?: Record<string, string | number | boolean>;
    /** The granted secrets, with their values for `readSecret` and signatures. Requests keep `{{secret:NAME}}`. */
    secrets?: Record<string, string>;
    /** One for each request. Further requests fail to connect. */
    replies?: Reply[];
    /** One for each broker message. Further messages are confirmed. */
    confirms?: { error?: 'denied' | 'refused' | 'unavailable' | 'unknown' }[];
    /** The checkpoint of an earlier attempt. */
    saved?: unknown;
    /** The manifest's `[warnings]`. With `false`, a failure that the handler has seen or a reused idempotency key doesn't fail the attempt. */
    warnings?: { unhandled_failure?: boolean; idempotency_key?: boolean };
    /** Has no effect. */
    defaults?: '0.7';
  }

  export interface Verdict {
    outcome: 'success' | 'retry' | 'cancel' | 'fault';
    error?: string;
    afterMs?: number;
  }

  /** Bodies are parsed if they are JSON, and otherwise strings or bytes. In a batch, the verdict is that of the first failure. */
  export interface Delivery extends Verdict {
    outcomes: Verdict[];
    requests: { method: string; url: string; headers: Headers; body: Json }[];
    sends: { broker: string; destination: string; key?: string; id?: string; headers: Headers; body: Json }[];
    /** Empty unless the message was delivered. */
    published: { topic: string; key?: string; payload: Json; headers: Headers; delayMs: number }[];
    saved: Json;
    logs: string[];
    warnings: string[];
    /** Whether the handler has called `throttled`. */
    throttled: boolean;
  }

  /** Makes one attempt. If the handler's top level reads settings, pass `import('./orders.ts')` instead of the function. */
  export function deliver(
    handler: Handler | Promise<{ handle?: Handler; handleBatch?: Handler }>,
    given?: Given,
  ): Promise<Delivery>;
}

// These merge with the types of Node.js, if a project has them.
declare namespace NodeJS {
  interface ProcessEnv {
    [name: string]: string | undefined;
  }
  interface Process {
    /** The plugin's settings, and the placeholders of its secrets. */
    env: ProcessEnv;
  }
}
declare var process: NodeJS.Process;

declare module '*.txt' {
  const text: string;
  export default text;
}
declare module '*.html' {
  const text: string;
  export default text;
}
declare module '*.md' {
  const text: string;
  export default text;
}
declare module '*.csv' {
  const text: string;
  export default text;
}
declare module '*.sql' {
  const text: string;
  export default text;
}
declare module '*.xml' {
  const text: string;
  export default text;
}

// The interfaces of the plugin contract, for what `outboxd` does not cover. Import any version from 1.0.0 to 1.3.0.

declare module 'outboxd:plugin/context@1.*' {
  /** The number of the last attempt, or `undefined` if there is no limit. */
  export function maxAttempts(): number | undefined;
  /** Milliseconds until the host ends this call. */
  export function deadlineMs(): number;
  /** The same for every attempt of this step: it changes with each checkpoint. */
  export function idempotencyKey(): string;
  export function traceparent(): string | undefined;
  /** The name of the message's outbox, or `undefined` if the relay has a single `database`. */
  export function outbox(): string | undefined;
  /** Pauses this message's key, as in `pauseKey('30s')`. */
  export function pauseKey(delay: import('outboxd').Delay): void;
  export function save(checkpoint: Uint8Array): void;
  export function saved(): Uint8Array | undefined;
}

declare module 'outboxd:plugin/brokers@1.*' {
  export interface Outgoing {
    destination: string;
    key?: string;
    id?: string;
    headers: [string, string][];
    body?: Uint8Array;
  }
  /** Throws `denied`, `refused`, `unavailable` or `unknown`. */
  export function send(broker: string, message: Outgoing): void;
  /** Returns for each message the error that `send` would throw, if any. Each message needs an `id`. */
  export function sendAll(broker: string, messages: Outgoing[]): (Error | undefined)[];
  export function protocolOf(broker: string): 'kafka' | 'amqp' | 'nats' | 'redis' | undefined;
}

declare module 'outboxd:plugin/outbox@1.*' {
  export interface NewMessage {
    topic: string;
    key?: string;
    payload: Uint8Array;
    headers: [string, string][];
    delayMs: number;
  }
  export function publish(message: NewMessage): void;
}

declare module 'outboxd:plugin/secrets@1.*' {
  /** Throws `unavailable` or `wrong-kind`. */
  export function hmacSha256(secret: string, data: Uint8Array): Uint8Array;
  export function ed25519(secret: string, data: Uint8Array): Uint8Array;
  /** Returns the signature of `data` as a JSON Web Token has it. */
  export function sign(secret: string, algorithm: import('outboxd').JwtOptions['algorithm'], data: Uint8Array): Uint8Array;
}

declare module 'outboxd:plugin/http@1.*' {
  export interface Request {
    method: string;
    url: string;
    headers: [string, string][];
    body: Uint8Array;
    timeoutMs?: number;
  }
  export interface Response {
    status: number;
    /** Names are lowercase. */
    headers: [string, string][];
    body: Uint8Array;
  }
  export function send(request: Request): Response;
}

declare module 'wasi:config/store@0.2.0-rc.1' {
  export function get(key: string): string | undefined;
  export function getAll(): [string, string][];
}

declare module 'wasi:logging/logging@0.1.0-draft' {
  export type Level = 'trace' | 'debug' | 'info' | 'warn' | 'error' | 'critical';
  export function log(level: Level, context: string, message: string): void;
}
