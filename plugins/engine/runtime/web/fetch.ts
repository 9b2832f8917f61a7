// Request, Response and `fetch`.
import type { Exchanged, PackedHeaders } from '../host.ts';
import { host, Refusal, state } from '../host.ts';
import { isCalledByOwnCode } from '../places.ts';
import type { Outgoing } from '../sdk/requests.ts';
import { expectCheck, isWrite } from '../sdk/requests.ts';
import { AbortSignal } from './abort.ts';
import type { Content } from './body.ts';
import { Body, contentOf, setContent, share, TEXT_TYPE, take } from './body.ts';
import { fromHost, Headers, pairsOf } from './headers.ts';
import { failed, follow, REDIRECTS, send } from './transport.ts';
import { invalidUrl } from './url.ts';

/** Options that only matter in a browser, with their defaults. Libraries test for them and read them back. */
const BROWSER_OPTIONS = {
  cache: 'default',
  credentials: 'same-origin',
  integrity: '',
  keepalive: false,
  mode: 'cors',
  redirect: 'follow',
  referrer: 'about:client',
  referrerPolicy: '',
};

interface RequestInit extends Partial<typeof BROWSER_OPTIONS> {
  method?: string;
  headers?: unknown;
  body?: unknown;
  signal?: AbortSignal | null;
  /** Options of other HTTP clients. */
  json?: unknown;
  data?: unknown;
}

interface ResponseInit {
  status?: number;
  statusText?: string;
  headers?: unknown;
}

const NO_BYTES = new Uint8Array();
const WITHOUT_BODY = [204, 205, 304];

/** Returns the signal that a request was given, without creating one. */
let signalOf: (request: Request) => AbortSignal | undefined;
/** Returns the `redirect` that a request was given, without the standard's default. */
let redirectOf: (request: Request) => string | undefined;
/** Creates a response from the host's values, without the constructor's checks. */
let createResponse: (
  status: number,
  headers: Headers | PackedHeaders,
  body: Content,
  url: string,
  isRedirected?: boolean,
) => Response;

export class Request extends Body {
  readonly #url: string;
  readonly #method: string;
  readonly #headers: Headers;
  readonly #options: RequestInit;
  #signal: AbortSignal | undefined;
  declare readonly redirect: string;

  static {
    signalOf = (request) => request.#signal;
    redirectOf = (request) => request.#options.redirect;
    for (const [name, standard] of Object.entries(BROWSER_OPTIONS)) {
      Object.defineProperty(this.prototype, name, {
        configurable: true,
        get(this: Request): unknown {
          return this.#options[name as keyof RequestInit] ?? standard;
        },
      });
    }
  }

  constructor(input: unknown, options?: RequestInit | null) {
    super();
    const init = options ?? {};
    const source = input instanceof Request ? input : undefined;
    // A Request that is passed as the options gives its body without needing a stream.
    const bodySource = init instanceof Request ? init : source;
    const body = init instanceof Request ? undefined : init.body;
    this.#url = source ? source.#url : urlOf(input);
    this.#method = String(init.method ?? source?.method ?? 'GET').toUpperCase();
    this.#headers = new Headers(init.headers ?? source?.headers);
    this.#signal = init.signal === undefined ? source && signalOf(source) : (init.signal ?? undefined);
    this.#options = init instanceof Request ? init.#options : source ? { ...source.#options, ...init } : init;
    const content = contentOf(body, this.#headers) ?? (bodySource ? take(bodySource) : null);
    if (content !== null && (this.#method === 'GET' || this.#method === 'HEAD')) {
      throw new Refusal(`a ${this.#method} request cannot have a body`);
    }
    setContent(this, content);
  }

  get url(): string {
    return this.#url;
  }

  get method(): string {
    return this.#method;
  }

  get headers(): Headers {
    return this.#headers;
  }

  get signal(): AbortSignal {
    this.#signal ??= new AbortSignal();
    return this.#signal;
  }

  get duplex(): string {
    return 'half';
  }

  clone(): Request {
    const { method, headers } = this;
    const copy = new Request(this.#url, { ...this.#options, method, headers, signal: this.#signal, body: null });
    setContent(copy, share(this));
    return copy;
  }
}

export class Response extends Body {
  #status = 200;
  #statusText = '';
  #url = '';
  #isRedirected = false;
  /** Many handlers never read the headers, so those from the host are converted at first use. */
  #headers: Headers | PackedHeaders = '';

  static {
    createResponse = (status, headers, body, url, isRedirected = false) => {
      const response = new Response();
      response.#status = status;
      response.#headers = headers;
      response.#url = url;
      response.#isRedirected = isRedirected;
      setContent(response, body);
      return response;
    };
  }

  constructor(body?: unknown, init?: ResponseInit | null) {
    super();
    if (init) {
      this.#status = Number(init.status ?? 200);
      this.#statusText = String(init.statusText ?? '');
      this.#headers = new Headers(init.headers);
      if (!(this.#status >= 200 && this.#status <= 599)) throw new RangeError(`the status ${init.status} is not in 200 to 599`);
    }
    if (body === undefined || body === null) return;
    if (WITHOUT_BODY.includes(this.#status)) throw new TypeError(`a response with status ${this.#status} cannot have a body`);
    setContent(this, contentOf(body, this.headers));
  }

  static json(value: unknown, init?: ResponseInit): Response {
    const headers = new Headers(init?.headers);
    if (!headers.has('content-type')) headers.set('content-type', 'application/json');
    return new Response(JSON.stringify(value), { ...init, headers });
  }

  static redirect(url: unknown, status = 302): Response {
    if (!REDIRECTS.includes(status)) throw new RangeError(`the status ${status} is not a redirect`);
    return new Response(null, { status, headers: { location: urlOf(url) } });
  }

  static error(): Response {
    return createResponse(0, '', null, '');
  }

  get status(): number {
    state.unread?.delete(this);
    return this.#status;
  }

  get statusText(): string {
    return this.#statusText;
  }

  get ok(): boolean {
    state.unread?.delete(this);
    return this.#status >= 200 && this.#status < 300;
  }

  get url(): string {
    return this.#url;
  }

  get redirected(): boolean {
    return this.#isRedirected;
  }

  get type(): string {
    if (this.#status === 0) return 'error';
    return this.#url ? 'basic' : 'default';
  }

  get headers(): Headers {
    if (typeof this.#headers === 'string') this.#headers = fromHost(host.unpackHeaders(this.#headers));
    return this.#headers;
  }

  clone(): Response {
    const copy = createResponse(this.status, fromHost([...this.headers]), share(this), this.#url, this.#isRedirected);
    copy.#statusText = this.#statusText;
    return copy;
  }
}

export async function fetch(input: unknown, init?: RequestInit): Promise<Response> {
  // A wrapper may pass its own options along, such as `json: true`, or the `data` that it has put into a GET's query.
  const hasData = init?.body === undefined && typeof (init?.json ?? init?.data ?? 0) === 'object';
  if (hasData && isWrite(init?.method?.toUpperCase() ?? 'GET') && isCalledByOwnCode())
    throw new Refusal('fetch has no option `json` or `data`: write body: JSON.stringify(value), or use post');
  const plain = plainRequest(input, init);
  if (plain) return responseOf(plain, await send(plain, init?.signal ?? undefined), false);

  const request = new Request(input, init);
  const content = take(request);
  const body = typeof content === 'function' ? await content() : (content ?? NO_BYTES);
  // A library may ask for an encoding that the engine lacks.
  request.headers.delete('accept-encoding');
  const outgoing = { method: request.method, url: request.url, headers: pairsOf(request.headers), body };
  // Unlike in the standard, redirects are not followed by default: a redirect to a login page would count as a delivery.
  if (redirectOf(request) === 'follow') {
    const [last, response] = await follow(outgoing, signalOf(request));
    return responseOf(last, response, last.url !== outgoing.url);
  }
  const response = await send(outgoing, signalOf(request));
  if (redirectOf(request) === 'error' && REDIRECTS.includes(response[0])) {
    throw new TypeError(`fetch failed: the response is a redirect (HTTP ${response[0]})`);
  }
  return responseOf(outgoing, response, false);
}

function responseOf({ method, url }: Outgoing, response: Exchanged, isRedirected: boolean): Response {
  const status = response[0];
  const whyUnreadable = response[3];
  const hasBody = method !== 'HEAD' && !WITHOUT_BODY.includes(status);
  const body = whyUnreadable === undefined ? response[2] : () => Promise.reject(failed(whyUnreadable));
  const result = createResponse(status, response[1], hasBody ? body : null, url, isRedirected);
  if (status >= 300) expectCheck(result, status, method, url);
  return result;
}

/**
 * Reads the usual arguments of `fetch` without a `Request` and its `Headers`, which would double the cost of a small handler. Returns
 * nothing for other arguments, and for mistakes.
 */
function plainRequest(input: unknown, init?: RequestInit): Outgoing | undefined {
  if (input instanceof Request || init instanceof Request) return undefined;
  if (init?.redirect === 'follow' || init?.redirect === 'error') return undefined;
  const method = String(init?.method ?? 'GET').toUpperCase();
  const headers = init?.headers ?? {};
  const body = init?.body ?? NO_BYTES;
  if (typeof headers !== 'object' || Symbol.iterator in headers) return undefined;
  if (typeof body !== 'string' && !(body instanceof Uint8Array)) return undefined;
  if (body !== NO_BYTES && (method === 'GET' || method === 'HEAD')) return undefined;
  const packed = host.packHeaders(headers, typeof body === 'string' ? TEXT_TYPE : undefined);
  return packed === undefined ? undefined : { method, url: urlOf(input), headers: packed, body };
}

/** A URL that starts with a secret's placeholder can't be parsed, and parsing would escape the braces of `{{secret:NAME}}`. */
function urlOf(input: unknown): string {
  const text = `${input}`.toWellFormed();
  const at = host.findPlaceholder(text);
  const url = at === 0 || (at !== undefined && text.includes('{{')) ? text : host.normalizeUrl(text);
  if (url === undefined) throw invalidUrl(text);
  return url;
}
