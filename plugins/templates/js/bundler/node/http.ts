// The client half of node:http and node:https, on `fetch`. The relay manages connections and TLS, so agents do nothing.
import { Buffer } from 'node:buffer';
import { EventEmitter } from 'node:events';
import { Readable, Writable } from 'node:stream';
import { METHODS, STATUS_CODES } from 'unenv/node/internal/http/constants';
import { unsupportedError } from './unsupported.ts';

type HeaderValue = string | number | string[];
type Listener = (response: IncomingMessage) => void;

interface Options {
  protocol?: string;
  host?: string;
  hostname?: string;
  port?: string | number;
  path?: string;
  method?: string;
  auth?: string;
  headers?: Record<string, HeaderValue>;
  agent?: Agent | boolean;
  signal?: AbortSignal;
  timeout?: number;
}

/** Ignoring one of these would send the request elsewhere, or with other checks than the caller asked for. */
const UNSUPPORTED_OPTIONS = ['socketPath', 'createConnection', 'ca', 'cert', 'pfx', 'checkServerIdentity', 'proxy'];

/** A function, since older packages inherit with `Agent.call(this)`. */
interface Agent {
  options: object;
}
function Agent(this: Agent, options: object = {}): Agent {
  return Object.assign(this ?? Object.create(Agent.prototype), { options, sockets: {}, freeSockets: {}, requests: {} });
}
Object.setPrototypeOf(Agent.prototype, EventEmitter.prototype);
Agent.prototype.destroy = (): void => {};

function defineLazily(object: object, name: string, get: () => unknown): void {
  const set = (value: unknown): void => void Object.defineProperty(object, name, { value, writable: true });
  Object.defineProperty(object, name, { get, set, enumerable: true, configurable: true });
}

class IncomingMessage extends Readable {
  httpVersion = '1.1';
  complete = true;
  declare statusCode: number;
  declare statusMessage: string;
  headers: Record<string, string | string[]>;
  rawHeaders: string[];

  constructor(response: Response, body: ArrayBuffer) {
    super({ read: () => {} });
    // The engine reports a failed write whose status is never read.
    defineLazily(this, 'statusCode', () => response.status);
    defineLazily(this, 'statusMessage', () => response.statusText || (STATUS_CODES[response.status as 200] ?? ''));
    this.rawHeaders = [...response.headers].flat();
    this.headers = Object.fromEntries(response.headers);
    if (response.headers.has('set-cookie')) this.headers['set-cookie'] = response.headers.getSetCookie();
    this.push(Buffer.from(body));
    this.push(null);
  }

  /** The whole body has arrived already. */
  setTimeout(): this {
    return this;
  }
}

class ClientRequest extends Writable {
  method: string;
  path: string;
  #url: string;
  #headers = new Map<string, HeaderValue>();
  #chunks: Buffer[] = [];
  #timeoutMs?: number;
  #controller = new AbortController();

  constructor(options: Options) {
    // A request stays usable after its body has been written.
    super({ autoDestroy: false, signal: options.signal });
    const agent = typeof options.agent === 'object' ? options.agent : undefined;
    const given: Record<string, unknown> = { proxy: Reflect.get(agent ?? {}, 'proxy'), ...agent?.options, ...options };
    const unsupported = UNSUPPORTED_OPTIONS.find((name) => given[name]);
    if (unsupported) throw unsupportedError(`the option "${unsupported}" of http.request`);

    this.method = (options.method ?? 'GET').toUpperCase();
    this.path = options.path || '/';
    if (!this.path.startsWith('/')) throw unsupportedError('a request through a proxy');
    const host = options.hostname || options.host || 'localhost';
    const authority = (/^[^[].*:.*:|^::/.test(host) ? `[${host}]` : host) + (options.port ? `:${options.port}` : '');
    this.#url = `${options.protocol}//${authority}${this.path}`;
    this.#timeoutMs = options.timeout;
    if (options.auth) this.setHeader('authorization', `Basic ${Buffer.from(options.auth).toString('base64')}`);
    for (const [name, value] of Object.entries(options.headers ?? {})) this.setHeader(name, value);
  }

  setHeader(name: string, value: HeaderValue): this {
    if (value === undefined) throw new TypeError(`Invalid value "undefined" for header "${name}"`);
    this.#headers.set(name.toLowerCase(), value);
    return this;
  }

  getHeader(name: string): HeaderValue | undefined {
    return this.#headers.get(name.toLowerCase());
  }

  getHeaders(): Record<string, HeaderValue> {
    return Object.fromEntries(this.#headers);
  }

  hasHeader(name: string): boolean {
    return this.#headers.has(name.toLowerCase());
  }

  removeHeader(name: string): void {
    this.#headers.delete(name.toLowerCase());
  }

  setTimeout(ms: number, listener?: () => void): this {
    this.#timeoutMs = ms;
    return listener ? this.once('timeout', listener) : this;
  }

  abort(): void {
    this.destroy();
  }

  flushHeaders(): void {}
  setNoDelay(): void {}
  setSocketKeepAlive(): void {}

  override _write(chunk: Buffer, _: string, done: () => void): void {
    this.#chunks.push(chunk);
    done();
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#controller.abort();
    done(error);
  }

  override _final(done: () => void): void {
    done();
    this.#send().then(
      (response) => {
        if (this.destroyed) return;
        response.once('close', () => this.destroy());
        if (!this.emit('response', response)) response.resume();
      },
      (error) => {
        if (error?.name === 'TimeoutError') this.emit('timeout');
        this.destroy(error);
      },
    );
  }

  async #send(): Promise<IncomingMessage> {
    const body = Buffer.concat(this.#chunks);
    const response = await fetch(this.#url, {
      method: this.method,
      headers: [...this.#headers].flatMap(([name, values]) =>
        [values].flat().map((value): [string, string] => [name, `${value}`]),
      ),
      body: body.length > 0 ? body : undefined,
      redirect: 'manual',
      signal: AbortSignal.any([this.#controller.signal, ...(this.#timeoutMs ? [AbortSignal.timeout(this.#timeoutMs)] : [])]),
    });
    return Object.assign(new IncomingMessage(response, await response.arrayBuffer()), { req: this });
  }
}

function optionsOf(arg: unknown): Options {
  if (typeof arg !== 'string' && !(arg instanceof URL)) return typeof arg === 'object' ? (arg ?? {}) : {};
  const { protocol, hostname, port, pathname, search, username, password } = new URL(arg);
  const auth = username || password ? decodeURIComponent(`${username}:${password}`) : undefined;
  return { protocol, hostname, port, path: pathname + search, auth };
}

/** Returns the exports of node:http or node:https. */
export function client(protocol: string): object {
  function request(...args: unknown[]): ClientRequest {
    const options: Options = Object.assign({}, ...args.map(optionsOf));
    if ((options.protocol || protocol) !== protocol) {
      throw new TypeError(`Protocol "${options.protocol}" not supported. Expected "${protocol}"`);
    }
    const outgoing = new ClientRequest({ ...options, protocol });
    const listener = args.find((arg) => typeof arg === 'function');
    return listener ? outgoing.once('response', listener as Listener) : outgoing;
  }
  const get = (...args: unknown[]): ClientRequest => request(...args).end();
  const globalAgent = Reflect.construct(Agent, []);
  return { request, get, Agent, globalAgent, ClientRequest, IncomingMessage, METHODS, STATUS_CODES };
}
