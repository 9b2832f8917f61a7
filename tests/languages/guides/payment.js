import { idempotencyKey, jsonOf, post, publish, retry, save, saved, sendToBroker, setting } from 'outboxd';

/** @param {import('outboxd').Message} message */
export function handle(message) {
  let payment = saved();
  if (!payment) {
    const response = post(`${setting('api')}/payments`, jsonOf(message), { 'idempotency-key': idempotencyKey('payment') });
    if (response.status !== 201) throw retry(`HTTP ${response.status}: ${response.text}`);
    payment = JSON.parse(response.text);
    save(payment);
  }
  sendToBroker('events', 'payments', payment, { key: payment.id, headers: { shop: 'eu' } });
  publish('mail.receipt', payment, { key: payment.id, headers: { language: 'de' }, delay: '1m' });
}
