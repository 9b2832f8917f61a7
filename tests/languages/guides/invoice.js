import { cancel, idempotencyKey, jsonOf, retry, secret, setting } from 'outboxd';

export async function handle(message) {
  const order = jsonOf(message);
  if (!order?.email) throw cancel('the order has no email');

  // This key is the same on every attempt of the message.
  const customer = await create('/customers', { email: order.email }, idempotencyKey('customer'));
  // Derive the key from the order, so that two messages for one order create only one invoice.
  await create('/invoices', { customer, total: order.total }, `invoice-${order.id}`);
}

async function create(path, value, key) {
  const headers = {
    authorization: `Bearer ${secret('BILLING_KEY')}`,
    'content-type': 'application/json',
    'idempotency-key': key,
  };
  const response = await fetch(setting('api') + path, { method: 'POST', headers, body: JSON.stringify(value) });
  const text = await response.text();
  // Some APIs report errors with a 200, so require an ID in the response.
  const id = response.ok && JSON.parse(text).id;
  if (id) return id;
  // The order is invalid, so retrying would not help.
  if (response.status === 422) throw cancel(`HTTP 422: ${text}`);
  // Retry everything else, including 429 and a 401 that clears once the token is fixed.
  throw retry(`HTTP ${response.status}: ${text}`);
}
