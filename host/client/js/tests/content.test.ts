/** Content that JSON or a typo would silently lose either arrives or is refused. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { runInNewContext } from 'node:vm';
import { Decimal } from '@prisma/client/runtime/client';
import { type NodeSqliteDatabase, type PublishOptions, publish, publishMany } from 'outboxd-client';

/** A database that records the rows it is sent. */
function recorder() {
  const rows: { id: string; payload: string; headers: unknown }[] = [];
  const all = (json = '') => rows.slice(rows.length, rows.push(...JSON.parse(json)));
  const database: NodeSqliteDatabase = { isTransaction: true, prepare: () => ({ all }) };
  return { database, rows };
}

class Ping {}

class Money {
  readonly #cents = 7;

  get cents(): number {
    return this.#cents;
  }
}

const PAYLOADS: [payload: unknown, json: string][] = [
  [{ tags: new Set(['a', new Set([1])]) }, '{"tags":["a",[1]]}'],
  [new Map().set('__proto__', new Map([[7, true]])), '{"__proto__":{"7":true}}'],
  [runInNewContext('[new Map([["other", new Set(["realm"])]])]'), '[{"other":["realm"]}]'],
  [runInNewContext('new Uint8Array([91, 55, 93])'), '[7]'],
  [
    { at: new Date(0), absent: undefined, none: null, ping: new Ping() },
    '{"at":"1970-01-01T00:00:00.000Z","none":null,"ping":{}}',
  ],
  [{ id: 2n ** 64n + 1n, boxed: Object(-7n) }, '{"id":"18446744073709551617","boxed":"-7"}'],
  [new Map([[1n, new Set([2n])]]), '{"1":["2"]}'],
  [{ total: new Decimal('12345678901234567890.123456789') }, '{"total":"12345678901234567890.123456789"}'],
  [{ at: new Date('2030-01-02T03:04:05.678+01:00') }, '{"at":"2030-01-02T02:04:05.678Z"}'],
  ['[not JSON', '"[not JSON"'],
  ['42', '"42"'],
  ['[1]', '"[1]"'],
  ['[]', '"[]"'],
  ['[{}, 1]', '"[{}, 1]"'],
  [[1, undefined], '[1,null]'],
];

for (const [payload, json] of PAYLOADS) {
  test(`a payload is written as ${json}`, () => {
    const { database, rows } = recorder();

    publish(database, 'orders.created', payload);

    assert.equal(rows[0]?.payload, json);
  });
}

const REFUSED: [payload: unknown, error: RegExp][] = [
  ['{"a":1}', /a string that contains JSON, and would be encoded twice; pass the value/],
  [' [ {"a":1}, {} ]', /would be encoded twice/],
  [{ user: Promise.resolve() }, /the field "user" is of type Promise, and would be written as {}; await it$/],
  [{ pattern: /a/ }, /"pattern" is of type RegExp, and would be written as {}; convert it to plain data$/],
  [{ keys: new Map().keys() }, /"keys" is of type .*, and would be written as {}/],
  [{ price: new Money() }, /"price" is of type Money, and would be written as {}/],
  [Object.assign(new Error('lost'), { code: 7 }), /it is an Error, and would be written without its message/],
  [{ at: new Date('never') }, /"at" is an invalid Date, and would be written as null/],
  [{ total: () => 7 }, /"total" is a function, which JSON leaves out/],
];

for (const [payload, error] of REFUSED) {
  test(`a payload is refused with ${error}`, () => {
    const { database, rows } = recorder();

    assert.throws(() => publish(database, 'orders.created', payload), error);

    assert.deepEqual(rows, []);
  });
}

test('a hook converts values before their toJSON, and leaves the others to the defaults', () => {
  const { database, rows } = recorder();
  const encode = (value: object | bigint) => {
    if (value instanceof Money) return { cents: BigInt(value.cents) };
    if (value instanceof Decimal) return value.toFixed(2);
    if (value instanceof Ping) return new Date(0);
    if (value instanceof Date) return null;
    return Buffer.isBuffer(value) ? value.toString('base64') : undefined;
  };
  const payload = {
    price: new Money(),
    total: new Decimal('12.5'),
    ping: new Ping(),
    at: new Date(1),
    all: new Set([Buffer.from('a')]),
  };

  publish(database, 'orders.created', payload, { encode });
  publishMany(database, [{ topic: 'orders.created', payload: new Money() }], { encode });

  assert.deepEqual(
    rows.map((row) => row.payload),
    ['{"price":{"cents":"7"},"total":"12.50","ping":"1970-01-01T00:00:00.000Z","at":null,"all":["YQ=="]}', '{"cents":"7"}'],
  );
});

test("an application's own toJSON for BigInt comes first", (context) => {
  const { database, rows } = recorder();
  Reflect.set(BigInt.prototype, 'toJSON', function (this: bigint) {
    return Number(this);
  });
  context.after(() => Reflect.deleteProperty(BigInt.prototype, 'toJSON'));

  publish(database, 'orders.created', { id: 7n });

  assert.equal(rows[0]?.payload, '{"id":7}');
});

test('headers may be a Map or Headers', () => {
  const { database, rows } = recorder();

  publish(database, 'orders.created', 1, { headers: new Map([['tenant', 'a']]) });
  publish(database, 'orders.created', 1, { headers: new Headers({ tenant: 'b' }) });

  assert.deepEqual(
    rows.map((row) => row.headers),
    [{ tenant: 'a' }, { tenant: 'b' }],
  );
});

test('a header without a value is left out, and a time that has passed is now', () => {
  const { database, rows } = recorder();

  publish(database, 'orders.created', 1, { headers: { a: 'b', traceparent: undefined }, delayMs: -5, expiresMs: -1 });

  assert.partialDeepStrictEqual(rows[0], { delay_ms: 0, expires_ms: 0 });
  assert.deepEqual(rows[0]?.headers, { a: 'b' });
});

test('an unknown option is refused', () => {
  const { database, rows } = recorder();
  const message = { topic: 'orders.created', payload: 1 };
  const publishWith = (options: unknown) => () => publish(database, 'orders.created', 1, options as PublishOptions);

  assert.throws(publishWith({ dedup_key: 'k' }), /publish has no option "dedup_key"; did you mean "dedupKey"\?/);
  assert.throws(publishWith({ delay: 5 }), /did you mean "delayMs"\?/);
  assert.throws(publishWith('customer-9'), /the options of publish are of type string; pass an object/);
  assert.throws(() => publishMany(database, [message], { key: 'k' } as PublishOptions), /it takes table, payloadMax, encode/);
  assert.throws(() => publishMany(database, [{ ...message, table: 'a' } as never]), /a message of publishMany has no option/);

  assert.deepEqual(rows, []);
});
