// The package undici, on the engine's `fetch`. The relay manages connections, so an agent does nothing.
import { unsupported, unsupportedError } from './node/unsupported.ts';

/** Ignoring one of these would send the request elsewhere, or with other checks than the caller asked for. */
const UNSUPPORTED_OPTIONS = ['socketPath', 'ca', 'cert', 'pfx', 'checkServerIdentity'];

class Agent {
  constructor(options?: { connect?: Record<string, unknown> }) {
    const name = UNSUPPORTED_OPTIONS.find((name) => options?.connect?.[name]);
    if (name) throw unsupportedError(`the option "${name}" of undici's Agent`);
  }

  compose(): this {
    return this;
  }

  async close(): Promise<void> {}
  async destroy(): Promise<void> {}
}

async function request(url: string | URL, options: RequestInit = {}): Promise<object> {
  const response = await fetch(url, options);
  const body = Object.assign(response, {
    dump: async (): Promise<void> => {},
    async *[Symbol.asyncIterator]() {
      yield new Uint8Array(await response.arrayBuffer());
    },
  });
  return { statusCode: response.status, headers: Object.fromEntries(response.headers), body };
}

const MISSING = 'Client Pool BalancedPool ProxyAgent RetryAgent MockAgent WebSocket EventSource stream pipeline connect upgrade';

export default {
  ...Object.fromEntries(MISSING.split(' ').map((name) => [name, unsupported(`undici.${name}`)])),
  fetch: (input: RequestInfo, init?: RequestInit): Promise<Response> => fetch(input, init),
  request,
  Agent,
  Dispatcher: Agent,
  // No proxy is set in a plugin's environment.
  EnvHttpProxyAgent: Agent,
  getGlobalDispatcher: (): Agent => new Agent(),
  setGlobalDispatcher: (): void => {},
  File,
  FormData,
  Headers,
  Request,
  Response,
};
