// receiver.mjs PORT: accepts webhooks, and counts those whose `n` is not above the last one of their path and `key`.
// A GET returns the counts, and a DELETE resets them.
import { createServer } from 'node:http';

const empty = () => ({ received: 0, misordered: 0, first_at: 0, last_at: 0 });
let counts = empty();
/** @type {Map<string, number>} */
const last = new Map();

const server = createServer((request, response) => {
  if (request.method === 'DELETE') {
    counts = empty();
    last.clear();
  }
  if (request.method !== 'POST') {
    response.end(JSON.stringify(counts));
    return;
  }
  let start = '';
  request.on('data', (bytes) => {
    start ||= bytes.toString('latin1', 0, 60);
  });
  request.on('end', () => {
    const [, key, n] = /"key":"(\w+)","n":(\d+)/.exec(start) ?? [];
    if ((last.get(request.url + key) ?? -1) >= Number(n)) counts.misordered++;
    last.set(request.url + key, Number(n));
    counts.received++;
    counts.last_at = performance.now() / 1000;
    counts.first_at ||= counts.last_at;
    response.writeHead(204).end();
  });
});
server.keepAliveTimeout = 120_000;
server.listen({ host: '127.0.0.1', port: Number(process.argv[2]), backlog: 16_384 });
