import ky, { HTTPError } from 'ky';
import { idempotencyKey, log, secret, setting } from 'outboxd';
import { failure } from './failure.js';

export async function handle() {
  const headers = { authorization: `Bearer ${secret('KEY')}`, 'idempotency-key': idempotencyKey('order') };
  try {
    log((await ky.post(`${setting('api')}/orders`, { json: { order: 7 }, headers }).json()).id);
  } catch (error) {
    if (!(error instanceof HTTPError)) throw error;
    throw failure(error.response.status, `${error.name}: ${error.data.message}`);
  }
}
