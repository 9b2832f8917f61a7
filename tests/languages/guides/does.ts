// Does what its message says: sends two requests, or makes a mistake that must not pass for a delivery. Without a word it is the template's
// handler.
import { deadlineMs } from 'outboxd:plugin/context@1.0.0';
import type { Message } from 'outboxd';
import { cancel, jsonOf, post, publish, request, retry, save, sendToBroker, setting, uuid } from 'outboxd';
import { handle as invoice } from './invoice.js';
import { handle as pay } from './payment.js';
import { handle as template } from './template.js';

const elsewhere = 'https://elsewhere.example/';

export async function handle(message: Message): Promise<unknown> {
  const word: string | undefined = jsonOf(message)?.do;
  if (word === undefined) return template(message);
  const work = works[word];
  if (!work) throw cancel(`there is no ${word}`);
  return work(message);
}

const works: Record<string, (message: Message) => unknown> = {
  two,
  invoice,
  pay: (message) => {
    pay(message);
    return two();
  },
  'pass-on': ({ payload }) => {
    sendToBroker('events', 'payments', null, { id: 'gone-7' });
    sendToBroker('events', 'payments', payload);
    publish('mail.copy', payload);
  },
  'send-nothing': () => sendToBroker('events', 'payments', undefined),
  'forget-a-send': () => void Promise.resolve().then(() => sendToBroker('events', 'elsewhere', 'text')),
  'misspell-an-option': () => publish('mail.copy', {}, { dealy: 5 } as object),
  'save-a-promise': () => save(Promise.resolve(7)),
  'publish-a-map': () => publish('mail.copy', { totals: new Map([['net', 7]]) }),
  'post-a-set': () => post(setting('url'), new Set([7])),
  'import-contract-1.0': () => cancel(`time is left: ${deadlineMs() > 0}`),
  'return-a-cancel': () => cancel('no order'),
  'return-a-retry': () => retry('not now', '10ms'),
  'return-an-error': () => new Error('no order'),
  'return-a-value': () => ({ ok: true }),
  'throw-a-text': () => {
    throw 'boom';
  },
  'throw-an-object': () => {
    throw { code: 7 };
  },
  'throw-nothing': () => {
    throw undefined;
  },
  'wait-for-ever': () => new Promise(() => {}),
  'fail-after-the-answer': () => void late(),
  'fail-in-a-timer': () => void setTimeout(() => never(null), 10),
  'fail-by-itself': () => never(null),
  'wrap-an-error': async () => {
    try {
      await fetch(elsewhere);
    } catch (cause) {
      throw new Error('billing is down', { cause });
    }
  },
  'ask-elsewhere': () => fetch(elsewhere).then(() => undefined),
  'forget-an-await': () => void two(),
};

async function two(): Promise<void> {
  const random = [Math.random(), crypto.randomUUID(), uuid()];
  const response = await fetch(setting('url'), { method: 'POST', body: JSON.stringify({ random }) });
  if (!response.ok) throw new Error(`HTTP ${response.status}`);
  await new Promise((resolve) => setTimeout(resolve, 1));
  const key = post(setting('url'), { random: [Math.random(), crypto.randomUUID(), uuid()] });
  if (key.status !== 200) throw retry(`HTTP ${key.status}`);
}

async function late(): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, 10));
  request('GET', elsewhere);
}

function never(order: { total: number } | null): number {
  return (order as { total: number }).total;
}
