// Sends the IDs of a batch in one request, which the sink accepts or refuses as a whole.
import { post, retry, secret, setting } from 'outboxd';

export function handleBatch(messages) {
  const headers = { 'webhook-id': messages.map(({ id }) => id).join(), 'x-sender': secret('SENDER') };
  const { ok, status } = post(setting('url'), {}, headers);
  if (!ok) throw retry(`HTTP ${status}`);
}
