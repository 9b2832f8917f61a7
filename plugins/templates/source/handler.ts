import { cancel, idempotencyKey, jsonOf, type Message, post, retry, setting } from 'outboxd';

export function handle(message: Message): void {
  const order = jsonOf(message);
  if (typeof order?.total !== 'number') throw cancel('the payload is not an order: it has no total');
  if (order.total < 0) throw cancel('an order cannot cost less than nothing');

  // The key is the same on every attempt, so the target can ignore a duplicate.
  const response = post(setting('url'), order, { 'idempotency-key': idempotencyKey('order') });
  if (response.status < 300) return;
  // Cancel only if the target rejects this order. Other errors, such as a 401, can clear.
  if (response.status === 400 || response.status === 422) throw cancel(`HTTP ${response.status}: ${response.text}`);
  // Retry after the target's Retry-After delay, or with the default backoff.
  throw retry(`HTTP ${response.status}`, response.retryAfterMs);
}
