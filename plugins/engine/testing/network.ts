// Sends `fetch` and node:http to the fake host, and refuses other connections.
import http from 'node:http';
import https from 'node:https';
import { syncBuiltinESMExports } from 'node:module';
import { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { buffer } from 'node:stream/consumers';
import { urlToHttpOptions } from 'node:url';
import { Body } from '../runtime/web/body.ts';
import { fetch } from '../runtime/web/fetch.ts';

const OF_THE_CONNECTION = ['connection', 'content-length', 'host', 'transfer-encoding'];

/** It is never undone, because libraries keep the functions that they find when they load. */
export function replaceNetwork(): void {
  // The engine's responses then pass for those of Node.js.
  Object.setPrototypeOf(Body.prototype, Response.prototype);
  Object.assign(globalThis, { fetch: fetchAny });

  const { request: original } = http;
  for (const [scheme, client] of Object.entries({ http, https })) {
    const request = (...values: unknown[]): http.ClientRequest => {
      const callback = typeof values.at(-1) === 'function' ? (values.pop() as () => void) : undefined;
      const parts = values.map((value) =>
        typeof value === 'string' || value instanceof URL ? urlToHttpOptions(new URL(value)) : value,
      );
      // Without its agent, a request can't use a proxy or a socket of its own.
      const replaced = { protocol: 'http:', agent: undefined, defaultPort: scheme === 'http' ? 80 : 443 };
      return original(Object.assign({}, ...parts, replaced, { createConnection: () => connectInMemory(scheme) }), callback);
    };
    Object.assign(client, { request, get: (...values: unknown[]) => request(...values).end() });
  }
  syncBuiltinESMExports();

  const { connect } = Socket.prototype;
  Socket.prototype.connect = function (this: Socket, ...values: unknown[]): Socket {
    // Debuggers and test runners talk through local pipes.
    if (Object(values.flat()[0]).path) return Reflect.apply(connect, this, values);
    throw new Error('a test file that imports outboxd has no network: send with fetch or node:http, inside deliver');
  };
}

function fetchAny(input: unknown, init?: RequestInit): Promise<unknown> {
  if (!(input instanceof Request)) return fetch(input, init as object);
  const { url, method, headers, body, signal } = input;
  return fetch(url, { method, headers, body, signal, ...init } as object);
}

/** Returns the client's end of a connection to a server that listens on no port. */
function connectInMemory(scheme: string): Duplex {
  const client: Duplex = socketTo(() => server);
  const server: Duplex = socketTo(() => client);
  const respond = (request: http.IncomingMessage, response: http.ServerResponse): void =>
    void forward(scheme, request, response).catch((error) => client.destroy(error));
  http.createServer(respond).emit('connection', server);
  return client;
}

function socketTo(peer: () => Duplex): Duplex {
  const push = (chunk: Buffer | null, done: () => void): void =>
    queueMicrotask(() => {
      peer().push(chunk);
      done();
    });
  const socket = new Duplex({ read() {}, write: (chunk, _, done) => push(chunk, done), final: (done) => push(null, done) });
  const ignore = (): Duplex => socket;
  return Object.assign(socket, { setTimeout: ignore, setNoDelay: ignore, setKeepAlive: ignore, ref: ignore, unref: ignore });
}

async function forward(scheme: string, request: http.IncomingMessage, response: http.ServerResponse): Promise<void> {
  const headers = Object.entries(request.headers).filter(([name]) => !OF_THE_CONNECTION.includes(name));
  const body = await buffer(request);
  const url = `${scheme}://${request.headers.host}${request.url}`;
  const reply = await fetch(url, { method: request.method, headers, body: body.length > 0 ? body : undefined });
  response.writeHead(reply.status, [...reply.headers].flat()).end(await reply.bytes());
}
