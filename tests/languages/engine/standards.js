// Checks the engine's globals against the web standards. Node.js passes the same checks.

export async function handle() {
  const failures = [];
  for (const [name, check] of Object.entries(checks)) {
    try {
      await check();
    } catch (error) {
      failures.push(`${name}: ${error}`);
    }
  }
  if (failures.length > 0) throw { tag: 'cancel', val: failures.join('\n') };
}

function equal(actual, expected) {
  const [got, wanted] = [JSON.stringify(actual), JSON.stringify(expected)];
  if (got !== wanted) throw new Error(`got ${got}, expected ${wanted}`);
}

async function fails(name, action) {
  const error = await (async () => action())().then(
    () => undefined,
    (thrown) => thrown,
  );
  equal(error?.name, name);
}

const utf8 = (text) => new TextEncoder().encode(text);
const hex = (buffer) => Array.from(new Uint8Array(buffer), (byte) => byte.toString(16).padStart(2, '0')).join('');
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const awaitedAtTheTopLevel = await sleep(1).then(() => 7);

const checks = {
  topLevelAwait: () => equal(awaitedAtTheTopLevel, 7),

  async orderOfJobsAndTimers() {
    const order = [];
    setTimeout((word) => order.push(word), 0, 'timer');
    clearTimeout(Number(setTimeout(() => order.push('cleared'), 0)));
    queueMicrotask(() => order.push('microtask'));
    Promise.resolve().then(() => order.push('promise'));
    order.push('now');
    await sleep(2);
    equal(order, ['now', 'microtask', 'promise', 'timer']);
  },

  async refreshRestartsATimerUnlessItWasCleared() {
    const order = [];
    const [kept, cleared] = ['kept', 'cleared'].map((word) => setTimeout(() => order.push(word), 1));
    await sleep(2);
    clearTimeout(cleared);
    kept.refresh();
    cleared.refresh();
    await sleep(2);
    equal(order, ['kept', 'cleared', 'kept']);
  },

  datesWithASpaceAndAnOffset() {
    for (const [text, time] of [
      ['2024-03-05 10:00:00-05:00', '15:00:00.000'],
      ['2024-03-05 10:00:00-0500', '15:00:00.000'],
      ['2024-03-05 10:00:00-05', '15:00:00.000'],
      ['2024-03-05 10:00-03:30', '13:30:00.000'],
      ['2024-03-05 10:00:00.123456-05', '15:00:00.123'],
      ['2024-03-05 10:00:00.5+00', '10:00:00.500'],
      ['2024-03-05 10:00:00+05:30', '04:30:00.000'],
      ['2024-03-05 10:00:00 -05:00', '15:00:00.000'],
      ['2024/03/05 10:00:00-05:00', '15:00:00.000'],
      ['2024-03-05T10:00:00-05:00', '15:00:00.000'],
    ]) {
      const expected = `2024-03-05T${time}Z`;
      equal([text, new Date(text), new Date(Date.parse(text))], [text, expected, expected]);
    }
    class Day extends Date {}
    equal(
      [new Day(0) instanceof Day, new Date(0).constructor === Date, Date.name, typeof Date()],
      [true, true, 'Date', 'string'],
    );
  },

  async intervals() {
    let count = 0;
    await new Promise((resolve) => {
      const interval = setInterval(() => ++count === 3 && resolve(clearInterval(interval)), 1);
    });
    await sleep(3);
    equal(count, 3);
  },

  async aRejectionMayBeHandledLater() {
    const rejected = Promise.reject(new RangeError());
    await null;
    await fails('RangeError', () => rejected);
  },

  async urls() {
    const url = new URL('../ü ?q=a b#x', 'HTTPS://user:pw@Bücher.example:443/a/b/c');
    equal(url.href, 'https://user:pw@xn--bcher-kva.example/a/%C3%BC%20?q=a%20b#x');
    equal([url.origin, url.port, url.username, url.hash], ['https://xn--bcher-kva.example', '', 'user', '#x']);
    url.port = 8080;
    url.port = 'none';
    url.pathname = 'x/../y';
    equal(url, 'https://user:pw@xn--bcher-kva.example:8080/y?q=a%20b#x');
    equal([URL.canParse('/a'), URL.canParse('mailto:a@b'), new URL('http://[0::1]/').host], [false, true, '[::1]']);
    await fails('TypeError', () => new URL('http://a b/'));
  },

  aUrlAndItsSearchParamsStayInStep() {
    const url = new URL('http://a/?b=1&a=2&b=3');
    const params = url.searchParams;
    params.set('b', 'x y&');
    equal(url.search, '?b=x+y%26&a=2');
    url.search = 'c=1';
    equal([...params], [['c', '1']]);
    params.delete('c');
    equal(url.href, 'http://a/');
    params.append('?', '');
    equal(url.search, '?%3F=');
  },

  searchParams() {
    const params = new URLSearchParams('?z=%E2%82%AC&a=1+2&a=%zz&flag&&=e');
    equal([params.get('z'), params.getAll('a'), params.get('flag'), params.get('no')], ['€', ['1 2', '%zz'], '', null]);
    params.sort();
    params.delete('a', '%zz');
    equal([String(params), params.size], ['=e&a=1+2&flag=&z=%E2%82%AC', 4]);
    equal(String(new URLSearchParams({ "a*~'": '\ud800', n: 1 })), 'a*%7E%27=%EF%BF%BD&n=1');
  },

  async text() {
    equal(hex(utf8('a€\0😀\ud800')), '61e282ac00f09f9880efbfbd');
    equal(new TextDecoder().decode(Uint8Array.of(0xef, 0xbb, 0xbf, 0x61, 0, 0xff, 0xe2, 0x82)), 'a\0\ufffd\ufffd');
    equal(new TextDecoder().decode(new DataView(utf8('abcd').buffer, 1, 2)), 'bc');
    equal(new TextEncoder().encodeInto('a€😀', new Uint8Array(6)), { read: 2, written: 4 });
    await fails('TypeError', () => new TextDecoder('utf-8', { fatal: true }).decode(Uint8Array.of(0xff)));
  },

  aCharacterMaySpanChunks() {
    const decoder = new TextDecoder();
    const parts = Array.from(utf8('\ufeffé€😀\ufeff'), (byte) => decoder.decode(Uint8Array.of(byte), { stream: true }));
    equal(parts.join('') + decoder.decode(), 'é€😀\ufeff');
  },

  async base64() {
    equal([btoa('\xff\0a'), atob(' /wBh\n')], ['/wBh', '\xff\0a']);
    await fails('InvalidCharacterError', () => btoa('€'));
  },

  async headers() {
    const headers = new Headers({ B: ' 1 ', a: 2, 'Set-Cookie': 'x=1' });
    headers.append('b', '3');
    headers.append('set-cookie', 'y=2');
    equal([...headers.keys()], ['a', 'b', 'set-cookie', 'set-cookie']);
    equal([headers.get('B'), headers.get('c'), new Headers(headers).getSetCookie()], ['1, 3', null, ['x=1', 'y=2']]);
    await fails('TypeError', () => headers.set('a', 'x\r\ny: z'));
    await fails('TypeError', () => headers.set('a b', 'x'));
  },

  async requests() {
    const first = new Request('http://a/ b', { method: 'post', body: 'x', headers: { a: '1' }, redirect: 'manual' });
    const copy = first.clone();
    const second = new Request(first, { method: 'PUT' });
    equal([second.url, second.method, second.redirect, first.bodyUsed], ['http://a/%20b', 'PUT', 'manual', true]);
    equal([await second.text(), await copy.text()], ['x', 'x']);
    equal(Object.fromEntries(copy.headers), { a: '1', 'content-type': 'text/plain;charset=UTF-8' });
    await fails('TypeError', () => copy.text());
    await fails('TypeError', () => new Request('http://a', { body: 'x' }));
    await fails('TypeError', () => new Request('/relative'));
  },

  async responses() {
    const response = Response.json({ a: 1 }, { status: 404, statusText: 'No' });
    const copy = response.clone();
    equal([copy.ok, copy.status, copy.statusText, await copy.json()], [false, 404, 'No', { a: 1 }]);
    equal((await response.blob()).type, 'application/json');
    equal([new Response(null, { status: 204 }).body, await new Response().text()], [null, '']);
    await fails('SyntaxError', () => new Response('<html>').json());
  },

  async aBodyIsCopiedAndAViewKeepsItsBounds() {
    const bytes = utf8('abcd');
    const response = new Response(bytes.subarray(1, 3));
    bytes.fill(0);
    equal(hex(await response.arrayBuffer()), '6263');
  },

  async aBodyMayBeAnAsyncGenerator() {
    async function* chunks() {
      yield utf8('a');
      yield utf8('b');
    }
    const response = new Response(chunks());
    equal([await response.clone().text(), await response.text()], ['ab', 'ab']);
  },

  async blobs() {
    const file = new File(['a', utf8('€'), new Blob(['z'])], 'a.txt', { type: 'Text/Plain' });
    equal([file.size, file.type, file.name, await file.slice(1, -1).text()], [5, 'text/plain', 'a.txt', '€']);
  },

  async multipartBodies() {
    const form = new FormData();
    form.append('a"', 'one\ntwo');
    form.append('file', new Blob(['x\n']), 'ü.bin');
    const response = new Response(form);
    const boundary = /^multipart\/form-data; ?boundary=(.+)$/.exec(response.headers.get('content-type'))[1];
    equal((await response.text()).replaceAll(boundary, 'B').trimEnd().split('\r\n'), [
      ...['--B', 'Content-Disposition: form-data; name="a%22"', '', 'one', 'two'],
      ...['--B', 'Content-Disposition: form-data; name="file"; filename="ü.bin"', 'Content-Type: application/octet-stream'],
      ...['', 'x\n', '--B--'],
    ]);
  },

  async aborting() {
    const controller = new AbortController();
    const either = AbortSignal.any([controller.signal, AbortSignal.timeout(60_000)]);
    const seen = [];
    either.addEventListener('abort', (event) => seen.push(event.type, event.target.reason.name));
    controller.abort();
    controller.abort('again');
    equal(seen, ['abort', 'AbortError']);
    await fails('AbortError', () => fetch('http://127.0.0.1:1/', { signal: either }));
    const timeout = AbortSignal.timeout(1);
    await sleep(5);
    await fails('TimeoutError', () => timeout.throwIfAborted());
  },

  events() {
    class Emitter extends EventTarget {}
    const emitter = new Emitter();
    const seen = [];
    const twice = () => seen.push('twice');
    emitter.addEventListener('a', twice);
    emitter.addEventListener('a', twice);
    emitter.addEventListener('a', { handleEvent: (event) => seen.push(event.detail) }, { once: true });
    emitter.dispatchEvent(new CustomEvent('a', { detail: 1 }));
    emitter.dispatchEvent(new Event('a'));
    equal(seen, ['twice', 1, 'twice']);
  },

  async cloning() {
    const value = { date: new Date(5), map: new Map([[1, new Set([2])]]), bytes: utf8('ab'), error: new RangeError('e') };
    value.self = value;
    const copy = structuredClone(value);
    value.bytes.fill(0);
    equal([copy.self === copy, +copy.date, [...copy.map.get(1)], hex(copy.bytes)], [true, 5, [2], '6162']);
    equal([copy.error instanceof RangeError, structuredClone(JSON.parse('{"__proto__":{"a":1}}')).a], [true, undefined]);
    await fails('DataCloneError', () => structuredClone({ method() {} }));
  },

  async digestsAndHmac() {
    equal(hex(await crypto.subtle.digest('sha-256', utf8('abc'))).slice(0, 16), 'ba7816bf8f01cfea');
    // Test cases 2 and 6 of RFC 4231.
    for (const [hash, secret, data, start] of [
      ['SHA-256', utf8('Jefe'), 'what do ya want for nothing?', '5bdcc146bf60754e'],
      ['SHA-384', utf8('Jefe'), 'what do ya want for nothing?', 'af45d2e376484031'],
      ['SHA-512', new Uint8Array(131).fill(0xaa), 'Test Using Larger Than Block-Size Key - Hash Key First', '80b24263c7c1a3eb'],
    ]) {
      const key = await crypto.subtle.importKey('raw', secret, { name: 'HMAC', hash }, false, ['sign', 'verify']);
      const signature = await crypto.subtle.sign('HMAC', key, utf8(data));
      const verify = (bytes) => crypto.subtle.verify('HMAC', key, bytes, utf8(data));
      equal([hex(signature).slice(0, 16), await verify(signature), await verify(signature.slice(0, 8))], [start, true, false]);
    }
  },

  randomValues() {
    equal(/^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/.test(crypto.randomUUID()), true);
    equal(new Set(crypto.getRandomValues(new BigUint64Array(8))).size, 8);
  },

  theDefaultLocale() {
    const numbers = [1234567.8915, -0.0004, 999.9995, 1e21, 1e-7, 100, 12345678901234567890n, -Infinity];
    equal(
      numbers.map((number) => number.toLocaleString('en-US')).join(' '),
      '1,234,567.892 -0 1,000 1,000,000,000,000,000,000,000 0 100 12,345,678,901,234,567,890 -∞',
    );
    equal(new Date(2026, 0, 2, 0, 5, 9).toLocaleString('en-US').replace(/\s/g, ' '), '1/2/2026, 12:05:09 AM');
    const words = ['b', 'A', 'é', 'a', 'f', 'E', '_x', 'a-b', 'ab', '10', '9'];
    equal(words.sort((a, b) => a.localeCompare(b)).join(' '), '_x 10 9 a A a-b ab b E é f');
  },
};
