import assert from 'node:assert/strict';
import { test } from 'node:test';
import { deliver } from 'outboxd/testing';
import { handle } from './plugin.{{lang}}';

test('an order is retried while the target is unavailable', async () => {
  const delivery = await deliver(handle, {
    message: { payload: { id: 7, total: 12.5 } },
    settings: { url: 'https://hooks.example.com/orders' },
    replies: [{ status: 503 }],
  });

  assert.equal(delivery.outcome, 'retry', delivery.error);
  assert.deepEqual(delivery.requests[0].body, { id: 7, total: 12.5 });
});
