// @ts-check
// Posts each message as a line of text to a Slack channel, through an incoming webhook.
import { get as settingOf } from 'wasi:config/store@0.2.0-rc.1';
import { cancel, jsonOf, post, retry, setting } from 'outboxd';

const TEXT = '*{topic}* {payload}';
/** In characters. Slack cuts longer texts off. */
const TEXT_LENGTH_MAX = 40_000;

/** Slack's errors about the text itself. All others are about the webhook or its channel, which people can mend. */
const TEXT_IS_WRONG = new Set([
  'invalid_payload',
  'missing_text_or_fallback_or_attachments',
  'msg_too_long',
  'no_text',
  'too_many_attachments',
]);

/** @param {import('outboxd').Message} message */
export function handle(message) {
  const text = fill(settingOf('text') ?? TEXT, message);
  const response = post(setting('url'), { text: text.slice(0, TEXT_LENGTH_MAX).toWellFormed() });
  const error = errorOf(response);
  if (error === undefined) return;

  const reason = `Slack responded with ${response.status}: ${response.text.slice(0, 200) || 'an empty body instead of "ok"'}`;
  throw TEXT_IS_WRONG.has(error) ? cancel(reason) : retry(reason, response.retryAfterMs);
}

/**
 * Slack's name for the error, or nothing if Slack confirmed the post. A webhook responds in plain text. Slack's other addresses
 * respond 200 whatever happened, in JSON. A 200 without `ok` may come from a proxy or a wrong URL.
 * @param {import('outboxd').Answer} response
 * @returns {string | undefined}
 */
function errorOf({ status, text }) {
  const isOk = status >= 200 && status < 300;
  try {
    // Rocket.Chat accepts Slack's requests, and confirms them with `success`.
    const { ok, success, error } = JSON.parse(text);
    return isOk && (ok ?? success) === true ? undefined : String(error);
  } catch {
    return isOk && text.trim() === 'ok' ? undefined : text.trim();
  }
}

/**
 * `{topic}`, `{key}`, `{id}`, `{payload}`, and `{a.b}` for a field of the payload; a field that is missing stays empty.
 * @param {string} template
 * @param {import('outboxd').Message} message
 */
function fill(template, message) {
  /** @type {Record<string, unknown>} */
  const own = { topic: message.topic, key: message.key, id: message.id, payload: new TextDecoder().decode(message.payload) };
  /** @type {any} */
  let json;
  /** @param {string} path */
  const field = (path) => {
    json ??= exactJsonOf(message);
    return path.split('.').reduce((inner, name) => inner?.[name], json);
  };
  return template.replace(/\{([^{}]+)\}/g, (_, path) => {
    if (path === 'lbrace') return '{';
    if (path === 'rbrace') return '}';
    const value = Object.hasOwn(own, path) ? own[path] : field(path);
    return escaped(typeof value === 'object' && value ? JSON.stringify(value) : String(value ?? ''));
  });
}

/**
 * The payload, with numbers of 16 or more digits as strings: `JSON.parse` would round a 64-bit ID.
 * @param {import('outboxd').Message} message
 */
function exactJsonOf(message) {
  const json = jsonOf(message);
  const text = new TextDecoder().decode(message.payload);
  const long = /[\d.]{16}/;
  if (!long.test(text)) return json;
  const stringOrNumber = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
  return JSON.parse(text.replace(stringOrNumber, (token) => (token[0] !== '"' && long.test(token) ? `"${token}"` : token)));
}

/**
 * Slack's three control characters: a message must not mention a channel or make a link.
 * @param {string} text
 */
function escaped(text) {
  return text.replace(/&/g, '&amp;').replace(/</g, '&lt;').replace(/>/g, '&gt;');
}
