import { cancel, jsonOf, post, retry, setting } from 'outboxd';

/** @type {import('outboxd').BatchHandler} */
export function handleBatch(messages) {
  const rows = messages.map((message) => ({ id: message.id, data: jsonOf(message) }));
  const answer = post(`${setting('api')}/rows`, rows);
  if (answer.status !== 200) throw retry(`HTTP ${answer.status}`, answer.retryAfterMs);
  // The API responds with the rows that it rejected: {"errors": {"ID": "reason"}}
  const { errors } = JSON.parse(answer.text);
  return messages.map(({ id }) => (id in errors ? cancel(errors[id]) : undefined));
}
