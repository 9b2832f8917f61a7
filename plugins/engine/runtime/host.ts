// The types of the native functions in `src/`, and the state that the runtime keeps about the current call.
import type { Message } from 'outboxd';

export type Pairs = [string, string][];
export type Level = 'trace' | 'debug' | 'info' | 'warn' | 'error' | 'critical';
export type UrlPart = 'protocol' | 'username' | 'password' | 'host' | 'hostname' | 'port' | 'pathname' | 'search' | 'hash';
export type UrlParts = Record<UrlPart | 'href' | 'origin', string>;

export interface HostRequest {
  method: string;
  url: string;
  headers: Pairs;
  body: Uint8Array;
  timeoutMs?: number;
}

/** Names and values in one string, which only src/requests.rs reads and writes. */
export type PackedHeaders = string;
/** An HTTP response, as the native functions return it. */
export type Exchanged = [status: number, headers: PackedHeaders, body: Uint8Array, whyUnreadable: string | undefined];

interface HostResponse {
  status: number;
  headers: Pairs;
  body: Uint8Array;
}

export interface HostOutgoing {
  destination: string;
  key?: string;
  id?: string;
  headers: Pairs;
  body?: Uint8Array;
}

export interface Host {
  // src/contract.rs. An error of the contract is thrown as the `payload` of an `Error`.
  maxAttempts(): number | undefined;
  deadlineMs(): number;
  stepKey(): string;
  traceparent(): string | undefined;
  outbox(): string | undefined;
  pauseKey(forMs: number): void;
  save(checkpoint: Uint8Array): void;
  saved(): Uint8Array | undefined;
  hmacSha256(secret: string, data: Uint8Array): Uint8Array;
  ed25519(secret: string, data: Uint8Array): Uint8Array;
  sendRequest(request: HostRequest): HostResponse;
  sendToBroker(broker: string, message: HostOutgoing): void;
  sendAllToBroker(broker: string, messages: HostOutgoing[]): (Error | undefined)[];
  protocolOf(broker: string): string | undefined;
  publish(message: { topic: string; key?: string; payload: Uint8Array; headers: Pairs; delayMs: number }): void;
  setting(name: string): string | undefined;
  settings(): Pairs;
  log(level: Level, context: string, message: string): void;

  // src/requests.rs
  exchange(method: string, url: string, headers: Pairs, body: Uint8Array | string): Exchanged;
  startRequest(
    method: string,
    url: string,
    headers: Pairs | PackedHeaders,
    body: Uint8Array | string,
    timeoutMs: number | undefined,
  ): number;
  waitForRequest(timeoutMs: number | undefined): [id: number, result: Exchanged | Error] | undefined;
  abortRequest(id: number): void;
  packHeaders(headers: object, defaultType: string | undefined): PackedHeaders | undefined;
  unpackHeaders(headers: PackedHeaders): Pairs;

  // src/secrets.rs
  placeholder(name: string): string;
  findPlaceholder(text: string): number | undefined;
  hasMarker(bytes: Uint8Array): boolean;
  readSecret(name: string): string;
  sign(secret: string, algorithm: string, data: Uint8Array): Uint8Array;

  // src/system.rs
  monotonicMs(): number;
  sleep(ms: number): void;
  randomBytes(count: number): Uint8Array;
  random(): number;
  exit(text: string): never;

  // src/time_zones.rs
  zoneName(name: string): string | undefined;
  zoneOffset(name: string, epochMs: number): [seconds: number, abbreviation: string];

  // src/json.rs
  /** Returns whether JSON contains `{}` or `{"0":`, which is what `JSON.stringify` makes of a Map or of bytes. */
  mayLackContent(json: string): boolean;
  /** Returns whether valid JSON may have a number that a double doesn't keep. */
  mayRound(json: string): boolean;
  /** Returns whether a value may contain NaN or an infinity. */
  mayHaveNonFinite(value: unknown): boolean;

  // src/natives.rs
  runJobs(): void;
  declareModule(name: string, source: string, exports: object): void;
  loadTypeScript(): typeof import('./typescript.ts');
  bytecode(name: string, source: string): Uint8Array;
  decodeMappings(mappings: string, libraries: Uint8Array): Uint8Array | undefined;
  encodeUtf8(text: string): Uint8Array<ArrayBuffer>;
  decodeUtf8(bytes: Uint8Array, isFatal: boolean): string;
  digest(algorithm: string, data: Uint8Array): Uint8Array<ArrayBuffer> | undefined;
  normalizeUrl(url: string): string | undefined;
  parseUrl(url: string, base: string | undefined): UrlParts | undefined;
  changeUrl(href: string, part: UrlPart, value: string): UrlParts | undefined;
  parseQuery(query: string): Pairs;
  serializeQuery(pairs: Pairs): string;
}

/** The native functions. In unit tests, the object starts empty and `testing/` fills it in. */
export const host = (import.meta as { host?: Host }).host ?? ({} as Host);

/** Most of this exists to detect a handler's likely mistakes, and to explain them. */
export const state = {
  /** The ID of the message that is being handled. It is empty in a batch, and the top level of a module has none. */
  messageId: undefined as string | undefined,
  /** The messages of this call. */
  messages: [] as readonly Message[],
  /** Whether the handler declares a second parameter, which it never gets. */
  hasSecondParameter: false,
  /** Whether the top level is running during a build, whose results all messages will share. */
  isSnapshot: false,
  /** Whether the plugin has had a secret or a signature, which any body may then contain. */
  hasSecrets: false,
  /** Whether `get`, `post` or `request` has returned a response, which is easily mistaken for that of `fetch`. */
  hasAnswer: false,
  /** The member of `Intl` that was read last, if it doesn't exist. */
  missingFromIntl: undefined as string | undefined,
  /** The results of this call's `retry` and `cancel`. */
  failures: undefined as Error[] | undefined,
  /** The latest of those retries, unless a request or send that started after it has succeeded, as a fallback does. */
  pendingRetry: undefined as Error | undefined,
  /** Describes this call's responses of 300 or more whose status nothing has read. Of the reads, it has only the last. */
  unread: undefined as Map<object, string> | undefined,
  /** The response in `unread` that belongs to a read. */
  unreadRead: undefined as object | undefined,
  /** Whether a write of this call got 300 or more. */
  hasWriteError: false,
  hasPublished: false,
  /** Describes this call's errors that are reported to the host if nothing catches them, instead of overriding a success. */
  reportable: undefined as Map<unknown, string> | undefined,
  /** The long decimals that this call has parsed, by their doubles. See web/json.ts. */
  decimals: undefined as Map<number, string | undefined> | undefined,
  /** The name of the field that was last parsed as a bigint. */
  bigintField: undefined as string | undefined,
  /** The last result of `JSON.stringify`. */
  lastJson: undefined as string | undefined,
};

/** Reports a likely mistake without failing the call. The relay logs it once, and marks the attempt. */
export function warn(text: string): void {
  host.log('warn', 'outboxd:warning', text);
}

/** The error of one of the SDK's own checks. Another attempt would fail in the same way. */
export class Refusal extends TypeError {}

/** Ends the call for a mistake that the SDK has found, and tells the host that repeating the call can't help. */
export function refuse(text: string): never {
  host.log('critical', 'outboxd:warning', text.toWellFormed());
  return host.exit(text);
}

/** Returns the current message's ID. Throws at the top level, which also runs when a plugin is validated or built. */
export function requireMessage(what: string): string {
  if (state.messageId !== undefined) return state.messageId;
  throw new Error(`${what} is only available inside handle, not at the top level of a module`);
}

/** Throws during a build, which has no settings and must not freeze random values. */
export function requireRelay(what: string): void {
  if (state.isSnapshot)
    throw new Error(`${what} is unavailable at the top level, which runs during the build: call it inside handle`);
}
