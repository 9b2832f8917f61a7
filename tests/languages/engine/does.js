// Does what its message says, with the SDK and the globals.
import { cancel, idempotencyKey, jsonOf, post, publish, save, secret, setting } from 'outboxd';

const url = setting('url');
const randomAtTheTopLevel = Math.random();

export async function handle(message) {
  const action = jsonOf(message).do;
  if (action === 'return-a-response') return fetch(url);
  await actions[action](message);
}

const actions = {
  async keys() {
    const before = idempotencyKey('charge');
    await fetch(url, { method: 'POST', body: JSON.stringify([randomAtTheTopLevel, Math.random(), crypto.randomUUID()]) });
    save('done');
    post(url, {}, { 'Idempotency-Key': before });
    await fetch(new Request(url, { headers: { 'Idempotency-Key': idempotencyKey('charge') } }));
  },

  async upload() {
    const body = new FormData();
    body.append('file', new File([Uint8Array.of(0, 255)], 'a.bin'));
    const headers = { 'accept-encoding': 'gzip', 'content-length': '1', host: 'elsewhere.example' };
    const response = await fetch(new URL('/a b', url), { method: 'PUT', headers, body });
    throw cancel([response.status, response.headers.getSetCookie().length, (await response.bytes()).length]);
  },

  async 'fetch-both-ways'() {
    const headers = { 'Idempotency-Key': 'mine', 7: 1.5, 'X-Padded': ' \ta b\n', empty: '', 'Accept-Encoding': 'br' };
    for (const init of [
      { method: 'post', headers, body: 'é\ud800' },
      { method: 'PUT', headers: { ...headers, 'Content-Type': 'image/png' }, body: Uint8Array.of(1, 2, 3).subarray(1) },
      { method: 'POST', headers: { ...headers, Empty: 'again', other: true }, body: '' },
      { headers, body: null, signal: null },
    ]) {
      await fetch(`${url}/a b`, init);
      await fetch(new Request(`${url}/a b`, init));
    }
    for (const init of [{ headers: { 'a b': '1' } }, { headers: { a: '1\r\nb: 2' } }, { headers: { a: '\0' } }, { body: '' }]) {
      await fetch(url, init).catch((error) => error instanceof TypeError || Promise.reject(error));
    }
  },

  timeout: () => fetch(`${url}/slow`, { signal: AbortSignal.any([AbortSignal.timeout(20)]) }),
  'leave-timers'() {
    setInterval(() => post(url, 'interval'), 3_600_000);
    setTimeout(() => post(url, 'unref'), 3_600_000).unref();
    setTimeout(() => post(url, 'forgotten'), 3_600_000);
  },
  'leave-a-chain'() {
    const postAfter = (hours, value) => new Promise((resolve) => setTimeout(() => resolve(post(url, value)), hours * 3_600_000));
    postAfter(3, 3);
    postAfter(2, 2).then(() => postAfter(2, 4));
  },
  'poll-for-ever'() {
    setTimeout(actions['poll-for-ever'], 1000);
  },
  'fail-in-a-microtask': () => queueMicrotask(() => JSON.parse('{')),
  'circular-cause'() {
    const error = new Error('circular');
    error.cause = error;
    throw error;
  },
  'time-zone': () => new Date().toLocaleDateString('en-US', { timeZone: 'Asia/Atlantis' }),
  'date-locale': () => new Date().toLocaleDateString('de-DE'),
  locale: () => [1.5].toLocaleString('de-DE'),
  intl: () => new Intl.ListFormat('de-DE'),
  'latin-1': () => new TextDecoder('latin1'),
  stream: () => new Response('text').body.getReader(),
  rsa: () => crypto.subtle.importKey('pkcs8', new Uint8Array(), { name: 'RSA-PSS' }, false, ['sign']),
  'sign-with-a-placeholder': () =>
    crypto.subtle.importKey('raw', new TextEncoder().encode(secret('KEY')), { name: 'HMAC', hash: 'SHA-256' }, false, ['sign']),
  'object-as-body': () => fetch(url, { method: 'POST', body: { a: 1 } }),
  forward: (message) => post(url, message.payload),
  'post-parameters': () => post(url, new URLSearchParams({ a: '1' })),
  'post-a-form': () => post(url, new FormData()),
  'post-a-blob': () => post(url, new Blob(['text'])),
  'post-headers': () => post(url, { headers: new Headers({ a: '1' }) }),
  'object-as-binary': () => publish('copy', {}, { contentType: 'image/png' }),
  'key-without-a-name': () => idempotencyKey(),
};
