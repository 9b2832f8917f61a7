/**
 * Manages your customers' webhook endpoints in your own open transaction. Every function takes the tenant, and never finds another
 * tenant's endpoint. Bad input throws `InvalidEndpoint`, and an unknown ID throws `EndpointNotFound`. Either can abort a PostgreSQL
 * transaction.
 *
 * @module
 */
import { adapterOf } from './adapters/index.js';
import type { AsyncConnection, Connection, SyncConnection } from './connections.js';
import { type Endpoint, type EndpointConfig, parseEndpoints, selectEndpoints } from './endpoint-rows.js';
import { causes, EndpointNotFound, InvalidEndpoint } from './errors.js';
import { checkText, milliseconds } from './message.js';
import { checkOptions } from './options.js';
import { callRoutine, withAdvice } from './routines.js';
import { derivedName } from './table.js';
import { builtinType } from './values.js';

export type { Endpoint, EndpointConfig };

/** A promise, except with better-sqlite3 and node:sqlite. */
export type Result<On, Value> = On extends SyncConnection ? Value : Promise<Value>;

type InTransaction = SyncConnection | AsyncConnection;

export interface TableOption {
  /** The outbox table, written as in outboxd's configuration. Default: `outbox`. */
  table?: string | undefined;
}

export interface EndpointRef extends TableOption {
  tenant: string;
  id: string;
}

export interface EndpointSettings {
  url?: string | undefined;
  /** Patterns such as `orders.*`. */
  topics?: readonly string[] | undefined;
  /** Sent with each request. */
  headers?: Record<string, string> | undefined;
}

export interface NewEndpoint extends EndpointSettings, TableOption {
  tenant: string;
  url: string;
  /** A `whsec_` secret to import. */
  secret?: string | undefined;
}

export interface Rotation extends EndpointRef {
  /** How long the old secret signs too. Milliseconds. Default: 24 hours. */
  graceMs?: number | undefined;
  /** A `whsec_` secret to import. */
  secret?: string | undefined;
}

export interface AddedEndpoint {
  id: string;
  /** Give it to your customer, who verifies signatures with it. */
  secret: string;
}

/** The last line of a routine's error. Knex puts the statement before it. */
const REFUSAL = /^[\s\S]*((?:invalid endpoint \w|endpoint not found|the tenant already has |the endpoint is disabled).{0,128})$/m;

/** Adds an endpoint. By default it receives all topics and gets a new secret. */
export function add<On extends InTransaction>(connection: On, endpoint: NewEndpoint): Result<On, AddedEndpoint> {
  checkOptions('endpoints.add', endpoint, ['tenant', 'url', 'topics', 'headers', 'secret', 'table']);
  const secret = chooseSecret(endpoint.secret);
  const values = { tenant: text('tenant', endpoint.tenant), ...settings(endpoint), url: text('URL', endpoint.url), secret };
  const parse = (result: string) => ({ id: result.replace(/,.*/, ''), secret });
  return translated(() => callRoutine(connection, endpoint.table ?? 'outbox', 'endpoint_add', values, parse));
}

/** Changes what is given. Waiting deliveries go to the new URL. */
export function update<On extends InTransaction>(connection: On, change: EndpointRef & EndpointSettings): Result<On, undefined> {
  return call(connection, 'update', change, settings(change), () => undefined);
}

/** Replaces the endpoint's filter and format. */
export function configure<On extends InTransaction>(
  connection: On,
  change: EndpointRef & { config: EndpointConfig },
): Result<On, undefined> {
  return call(connection, 'configure', change, { config: JSON.stringify(change.config ?? null, configValue) }, () => undefined);
}

/** Replaces the secret and returns the new one. */
export function rotate<On extends InTransaction>(connection: On, rotation: Rotation): Result<On, string> {
  const secret = chooseSecret(rotation.secret);
  return call(connection, 'rotate', rotation, { grace_ms: milliseconds('graceMs', rotation.graceMs), secret }, () => secret);
}

/** Stops deliveries to an endpoint. The default reason is `manual`. */
export function disable<On extends InTransaction>(
  connection: On,
  endpoint: EndpointRef & { reason?: string | undefined },
): Result<On, undefined> {
  const reason = endpoint.reason == null ? null : text('reason', endpoint.reason);
  return call(connection, 'disable', endpoint, { reason }, () => undefined);
}

/** Resumes deliveries to an endpoint. */
export function enable<On extends InTransaction>(connection: On, endpoint: EndpointRef): Result<On, undefined> {
  return call(connection, 'enable', endpoint, {}, () => undefined);
}

/** Deletes an endpoint. It receives nothing more. */
function remove<On extends InTransaction>(connection: On, endpoint: EndpointRef): Result<On, undefined> {
  return call(connection, 'delete', endpoint, {}, () => undefined);
}

export { remove as delete };

/** Publishes a test event for this endpoint alone, and returns its message ID. */
export function sendTest<On extends InTransaction>(connection: On, endpoint: EndpointRef): Result<On, string> {
  return call(connection, 'test', endpoint, {}, (id) => id);
}

/** The tenant's endpoints, oldest first. It needs no transaction. */
export function list<On extends Connection>(connection: On, of: TableOption & { tenant: string }): Result<On, Endpoint[]> {
  checkOptions('endpoints.list', of, ['tenant', 'table']);
  return read(connection, of, (endpoints) => endpoints);
}

/** One of the tenant's endpoints. It needs no transaction. */
export function get<On extends Connection>(connection: On, endpoint: EndpointRef): Result<On, Endpoint | undefined> {
  checkOptions('endpoints.get', endpoint, ['tenant', 'id', 'table']);
  return read(connection, endpoint, (endpoints) => endpoints.find(({ id }) => id === endpoint.id));
}

function read<On extends object, Value>(
  connection: On,
  { tenant, table = 'outbox' }: TableOption & { tenant: string },
  pick: (endpoints: Endpoint[]) => Value,
): Result<On, Value> {
  const { database, query } = adapterOf(connection);
  const parse = (rows: unknown) => pick(parseEndpoints(database, rows));
  const select = () => {
    const rows = query(...selectEndpoints(database, table, text('tenant', tenant)));
    return Array.isArray(rows) ? parse(rows) : Promise.resolve(rows).then(parse);
  };
  return translated(select, (error) => withAdvice(error, derivedName(table, 'endpoints')));
}

function call<On extends object, Value>(
  connection: On,
  action: string,
  endpoint: EndpointRef,
  more: Record<string, string | number | null>,
  parse: (result: string) => Value,
): Result<On, Value> {
  const options = Object.keys(more).map((name) => name.replace('_ms', 'Ms'));
  checkOptions(`endpoints.${action === 'test' ? 'sendTest' : action}`, endpoint, ['tenant', 'id', ...options, 'table']);
  const values = { tenant: text('tenant', endpoint.tenant), id: text('ID', endpoint.id), ...more };
  return translated(() => callRoutine(connection, endpoint.table ?? 'outbox', `endpoint_${action}`, values, parse));
}

/** Replaces the errors of a call, which is synchronous if the driver is. */
function translated<Value>(run: () => unknown, translate = refusal): Value {
  const rethrow = (error: unknown): never => {
    throw translate(error);
  };
  try {
    const result = run();
    return (result instanceof Promise ? result.catch(rethrow) : result) as Value;
  } catch (error) {
    return rethrow(error);
  }
}

/** The driver's error is not kept as the cause, since an ORM's quotes the parameters, and so the secret. */
function refusal(error: unknown): unknown {
  const innermost = causes(error).findLast((cause) => cause.originalMessage ?? cause.message);
  const [, line] = REFUSAL.exec(String(innermost?.originalMessage ?? innermost?.message)) ?? [];
  if (line === undefined) return error;
  return line.startsWith('endpoint not found') ? new EndpointNotFound(line) : new InvalidEndpoint(line);
}

function settings({ url, topics, headers }: EndpointSettings): Record<string, string | null> {
  if (topics != null && !Array.isArray(topics)) {
    throw new InvalidEndpoint('invalid endpoint topics: pass an array, as in ["orders.*"]');
  }
  if (headers != null && builtinType(headers) !== 'Object') {
    throw new InvalidEndpoint('invalid endpoint headers: pass a plain object of strings');
  }
  const pairs = Object.entries(headers ?? {}).map(([name, value]) => [text('header name', name), text('header value', value)]);
  return {
    url: url == null ? null : text('URL', url),
    topics: topics == null ? null : JSON.stringify(topics.map((topic) => text('topic', topic))),
    headers: headers == null ? null : JSON.stringify(Object.fromEntries(pairs)),
  };
}

/** Refuses what `JSON.stringify` would turn into an empty or missing filter, which matches every event. */
function configValue(name: string, value: unknown): unknown {
  text('config', name);
  if (typeof value === 'bigint') return (JSON as JSON & { rawJSON(text: string): unknown }).rawJSON(String(value));
  if (typeof value === 'string') return text('config', value);
  const isUnset = value === null || (value === undefined && !name.startsWith('payload.'));
  if (isUnset || Number.isFinite(value) || typeof value === 'boolean') return value;
  if (typeof value === 'object' && ['Object', 'Array'].includes(builtinType(value))) return value;
  throw new InvalidEndpoint('invalid endpoint config: pass a plain object of JSON values');
}

/** MariaDB before 10.10 cannot generate one. */
function chooseSecret(imported: string | undefined): string {
  if (imported != null) return text('secret', imported);
  return `whsec_${btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(24))))}`;
}

function text(name: string, value: unknown): string {
  try {
    return checkText(`endpoint's ${name}`, value, false);
  } catch (error) {
    throw new InvalidEndpoint((error as Error).message);
  }
}
