// link.mjs PORT SERVER_PORT: a TCP proxy that delays each direction by a millisecond, like a database in another zone.
import { connect, createServer } from 'node:net';

const [port, serverPort] = process.argv.slice(2).map(Number);

/** @param {import('node:net').Socket} from @param {import('node:net').Socket} to */
function forward(from, to) {
  from.setNoDelay();
  from.on('data', (bytes) => setTimeout(() => to.write(bytes), 1));
  from.on('close', () => setTimeout(() => to.end(), 1));
  from.on('error', () => to.destroy());
}

createServer((client) => {
  const server = connect(serverPort, '127.0.0.1');
  forward(client, server);
  forward(server, client);
}).listen(port, '127.0.0.1');
