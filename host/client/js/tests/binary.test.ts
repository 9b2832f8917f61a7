/** Binary payloads: what the relay reads, what the test helpers match, and what is refused. */
import assert from 'node:assert/strict';
import { test } from 'node:test';
import { type NodeSqliteDatabase, type PublishOptions, publish, publishMany } from 'outboxd-client';
import { assertNotPublished, assertPublished, published } from 'outboxd-client/testing';
import { onEveryDriver, outboxd } from './stages.js';

const contentType = 'application/x-protobuf';

onEveryDriver('any bytes reach the relay and the test helpers', async (stage, topic) => {
  const connection = stage.outside as object;
  // The second is a view into a larger buffer.
  const payloads = [new Uint8Array(), Uint8Array.of(7, 0, 255, 7).subarray(1, 3), new Uint8Array(70_000).map((_, at) => at)];

  const messages = payloads.map((payload) => ({ topic, payload, contentType }));
  await stage.transaction((tx) => publishMany(tx.connection, messages));

  const found = await published(connection, topic, { contentType });
  assert.deepEqual(
    found.map((message) => message.payload),
    payloads,
  );
  const { id, headers } = await assertPublished(connection, topic, { payload: Buffer.from([0, 255]), contentType });
  await assertNotPublished(connection, topic, { payload: Uint8Array.of(0), contentType });
  await assertNotPublished(connection, topic, { payload: {} });
  const shown = outboxd(stage, ['messages', 'show', id]);
  assert.deepEqual([shown.payload_base64, shown.content_type, headers], ['AP8=', contentType, {}]);
});

test('a wrong binary message is refused before anything is written', () => {
  const database: NodeSqliteDatabase = { isTransaction: true, prepare: () => assert.fail('a statement was sent') };
  const refusals: [payload: unknown, options: PublishOptions, error: RegExp][] = [
    [Uint8Array.of(255), {}, /to publish bytes, pass contentType$/],
    ['text', { contentType }, /of type string; with a content type, pass a Uint8Array/],
    [new ArrayBuffer(4), { contentType, payloadMax: 3 }, /the payload has 4 bytes, more than the 3/],
    [{}, { headers: { 'outboxd-content-type': contentType } }, /is reserved/],
  ];
  for (const wrong of ['', 'protobuf', 'a/b\n', 'é/b', 'a/b;{{secret:A}}', `a/${'b'.repeat(254)}`]) {
    refusals.push([new Uint8Array(), { contentType: wrong }, /use a media type/]);
  }

  for (const [payload, options, error] of refusals) assert.throws(() => publish(database, 'orders', payload, options), error);
});
