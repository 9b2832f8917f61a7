// Keeps one document per key in Elasticsearch or OpenSearch. The payload is the document, or null to delete it.
import { cancel, request, retry, setting } from 'outboxd';

// Other errors with status 400, such as a closed index, are not the document's fault.
const INVALID_DOCUMENT =
  /^(mapper_parsing|document_parsing|strict_dynamic_mapping)_exception:|immense term|cannot be changed from type/;

/** @param {import('outboxd').Message} message */
export const handle = (message) => handleBatch([message])[0];

/** @param {import('outboxd').Message[]} messages */
export function handleBatch(messages) {
  const actions = messages.map(actionOf);
  const valid = actions.filter((action) => typeof action === 'string');
  const items = valid.length > 0 ? sendBulk(valid) : [];
  return actions.map((action) => (typeof action === 'string' ? outcomeOf(items.shift()) : action));
}

/**
 * Returns the lines for the bulk API. Neither the document nor the version is parsed, so large numbers keep their digits.
 * @param {import('outboxd').Message} message
 */
function actionOf({ key, headers, payload }) {
  const version = new Map(headers).get('version') ?? '';
  if (!key) return cancel("the message needs a key, which becomes the document's ID");
  if (new TextEncoder().encode(key).length > 512) return cancel('the key must have at most 512 bytes');
  if (!/^(0|[1-9]\d{0,17})$/.test(version)) return cancel('the header "version" must be a whole number of up to 18 digits');
  const target = `"_id":${JSON.stringify(key)},"version":${version}`;
  const document = new TextDecoder().decode(payload).trim();
  if (document === 'null') return `{"delete":{${target},"version_type":"external_gte"}}\n`;
  if (!document.startsWith('{')) return cancel('the payload must be an object, or null to delete the document');
  return `{"index":{${target},"version_type":"external"}}\n${document.replace(/[\r\n]/g, ' ')}\n`;
}

/** @param {string[]} actions */
function sendBulk(actions) {
  const { authorization } = process.env;
  const headers = { 'content-type': 'application/x-ndjson', ...(authorization && { authorization }) };
  const response = request('POST', `${setting('index_url')}/_bulk`, headers, actions.join(''));
  // The relay splits a batch that is cancelled as a whole.
  if (response.status === 413) throw cancel('the request is too large for the server');
  if (!response.ok) throw retry(`HTTP ${response.status}: ${response.text}`, response.retryAfterMs);
  const { items } = response.json();
  if (items?.length !== actions.length) throw retry(`the response lacks results: ${response.text}`);
  return items;
}

/** @param {Record<string, { error?: { type: string, reason: string } }>} item */
function outcomeOf(item) {
  const { error } = item.index ?? item.delete;
  // The index already has this version, or a later one.
  if (!error || error.type === 'version_conflict_engine_exception') return undefined;
  const reason = `${error.type}: ${error.reason}`;
  return INVALID_DOCUMENT.test(reason) ? cancel(reason) : retry(reason);
}
