import { cancel, jsonOf, post, retry, setting } from 'outboxd';

/** @type {import('outboxd').BatchHandler} */
export function handleBatch(messages) {
  const rows = messages.map((message) => ({ id: message.id, data: jsonOf(message) }));
  const response = post(`${setting('api')}/rows`, rows);
  if (response.status !== 200) throw retry(`HTTP ${response.status}`, response.retryAfterMs);
  // The API responds with the rows that it rejected: {"errors": {"ID": "reason"}}
  const { errors } = JSON.parse(response.text);
  return messages.map(({ id }) => (id in errors ? cancel(errors[id]) : undefined));
}
