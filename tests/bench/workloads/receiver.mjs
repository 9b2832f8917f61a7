// receiver.mjs PORT RESPONSE_MS_MAX: accepts webhooks, and counts those whose `n` is not above the last one of their path and `key`.
// It also measures their delay since `at`, in milliseconds since the epoch. Each response takes a random time up to RESPONSE_MS_MAX.
// A GET returns the counts and the median delay, and a DELETE resets them.
import { createServer } from 'node:http';

const empty = () => ({ received: 0, misordered: 0, first_at: 0, last_at: 0 });
let counts = empty();
/** @type {Map<string, number>} */
const last = new Map();
/** @type {number[]} */
const delays = [];
const responseMsMax = Number(process.argv[3]);

const server = createServer((request, response) => {
  if (request.method === 'DELETE') {
    counts = empty();
    last.clear();
    delays.length = 0;
  }
  if (request.method !== 'POST') {
    delays.sort((a, b) => a - b);
    response.end(JSON.stringify({ ...counts, delay_ms: delays[delays.length >> 1] ?? 0 }));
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
    const [, at] = /"at": ?([\d.]+)/.exec(start) ?? [];
    if (at) delays.push(performance.timeOrigin + performance.now() - Number(at));
    counts.received++;
    counts.last_at = performance.now() / 1000;
    counts.first_at ||= counts.last_at;
    const respond = () => response.writeHead(204).end();
    if (responseMsMax > 0) setTimeout(respond, Math.random() * responseMsMax);
    else respond();
  });
});
server.keepAliveTimeout = 120_000;
server.listen({ host: '127.0.0.1', port: Number(process.argv[2]), backlog: 16_384 });
