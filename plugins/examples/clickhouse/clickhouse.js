// @ts-check
// Inserts each message's payload as a row into a table of ClickHouse, over its HTTP interface.
import { idempotencyKey } from 'outboxd:plugin/context@1.2.0';
import { get as settingOf } from 'wasi:config/store@0.2.0-rc.1';
import { cancel, request, retry, secret, setting, throttled } from 'outboxd';

/** @param {import('outboxd').Message} message */
export function handle(message) {
  requireRows(new TextDecoder().decode(message.payload.subarray(0, 1000)));
  send(message.payload, message.id, false);
}

/**
 * Inserts all rows with one request. An error does not name the message, so a cancel makes the relay split the batch.
 * @param {readonly import('outboxd').Message[]} messages
 */
export function handleBatch(messages) {
  if (messages.length === 1) return handle(messages[0]);
  send(`[${messages.map(rowsOf).join(',\n')}]`, idempotencyKey(), true);
}

/**
 * Returns a payload's rows, separated by commas.
 * @param {import('outboxd').Message} message
 */
function rowsOf({ payload }) {
  let text;
  try {
    text = new TextDecoder('utf-8', { fatal: true }).decode(payload).trim();
    // Invalid JSON could end the list early, or change the rows of other messages.
    JSON.parse(text);
  } catch {
    throw cancel('the payload is not JSON');
  }
  requireRows(text);
  return text.startsWith('[') ? text.slice(1, -1) : text;
}

/**
 * ClickHouse answers 200 to an empty list, and stores nothing.
 * @param {string} start
 */
function requireRows(start) {
  if (!/^\s*(\{|\[\s*\{)/.test(start)) {
    throw cancel('the payload is not a row: it has to be an object of columns, or a list of such objects that is not empty');
  }
}

/**
 * @param {string | Uint8Array} rows
 * @param {string} token
 * @param {boolean} isBatch
 * @param {boolean} isAlone whether to bypass asynchronous inserts
 * @returns {void}
 */
function send(rows, token, isBatch, isAlone = false) {
  const headers = {
    'x-clickhouse-user': settingOf('user') ?? 'default',
    'x-clickhouse-key': secret('CLICKHOUSE_KEY'),
  };
  const response = request('POST', target(setting('url'), insert(setting('table'), isAlone), token), headers, rows);

  const code = exceptionOf(response);
  // A successful insert returns an empty body. An exception may follow a status of 200, if the response had already begun.
  if (response.status === 200 && code === undefined && response.text.trim() === '') return requireComplete(response);
  const reason = `ClickHouse responded with ${response.status}: ${response.text.slice(0, 300).trim()}`;
  // The other errors with code 252 mean overload, which smaller inserts would make worse.
  const isTooLarge = response.status === 413 || (code === '252' && response.text.includes('Too many partitions'));
  if (THROTTLES.has(Number(code)) && !isTooLarge) throw throttled(reason, response.retryAfterMs);
  // Code 32 also means that a shard has closed its connection.
  const isWrong = ROW_IS_WRONG.has(Number(code)) && !response.text.includes('while receiving packet from');
  // Asynchronous inserts share a flush, and each gets its error. Only an insert of their own shows whether these rows caused it.
  if (isWrong && !isAlone && response.text.includes('WaitForAsyncInsert')) return send(rows, token, isBatch, true);
  throw isWrong || (isBatch && isTooLarge) ? cancel(reason) : retry(reason, response.retryAfterMs);
}

/**
 * An empty body confirms the insert only if it is complete and comes from ClickHouse.
 * @param {import('outboxd').Answer} response
 */
function requireComplete({ headers }) {
  if (headers.some(([name]) => name === 'outboxd-cut')) throw retry('ClickHouse responded 200, but the response is incomplete');
  if (!headers.some(([name]) => name.startsWith('x-clickhouse-'))) {
    throw retry('the response 200 has no X-ClickHouse-* header: check `url`, and let proxies pass these headers on');
  }
}

/**
 * @param {string} table
 * @param {boolean} isAlone
 */
function insert(table, isAlone) {
  const settings = {
    // ISO 8601, as JSON writers write times, beside ClickHouse's own form.
    date_time_input_format: "'best_effort'",
    input_format_skip_unknown_fields: settingOf('skip_unknown_fields') === 'true' ? 1 : 0,
    // A user's profile may allow errors. ClickHouse would then skip the row and respond 200.
    input_format_allow_errors_num: 0,
    input_format_allow_errors_ratio: 0,
    // A Distributed table would respond before a shard has accepted the row.
    insert_distributed_sync: 1,
    // For users with `async_insert`: respond once the row is stored, and add no second row for a redelivered message.
    wait_for_async_insert: 1,
    async_insert_deduplicate: 1,
    ...(isAlone && { async_insert: 0 }),
  };
  const list = Object.entries(settings).map(([name, value]) => `${name} = ${value}`);
  return `INSERT INTO ${table} SETTINGS ${list.join(', ')} FORMAT JSONEachRow`;
}

/**
 * A message or batch that comes again is the same block to ClickHouse, and inserted once.
 * @param {string} url
 * @param {string} query
 * @param {string} id
 */
function target(url, query, id) {
  return `${url}/?query=${encodeURIComponent(query)}&insert_deduplication_token=${id}&wait_end_of_query=1`;
}

/**
 * The code of ClickHouse's exception, if there was one.
 * @param {import('outboxd').Answer} response
 * @returns {string | undefined}
 */
function exceptionOf({ headers, text }) {
  return headers.find(([name]) => name === 'x-clickhouse-exception-code')?.[1] ?? /Code: (\d+)\. DB::Exception/.exec(text)?.[1];
}

const THROTTLES = new Set([
  201, // QUOTA_EXCEEDED
  202, // TOO_MANY_SIMULTANEOUS_QUERIES
  252, // TOO_MANY_PARTS
]);

/** Errors that the row itself causes. All others (no such table, wrong key, overload) can go away. */
const ROW_IS_WRONG = new Set([
  6, // CANNOT_PARSE_TEXT
  25, // CANNOT_PARSE_ESCAPE_SEQUENCE
  26, // CANNOT_PARSE_QUOTED_STRING
  27, // CANNOT_PARSE_INPUT_ASSERTION_FAILED
  32, // ATTEMPT_TO_READ_AFTER_EOF
  33, // CANNOT_READ_ALL_DATA
  38, // CANNOT_PARSE_DATE
  41, // CANNOT_PARSE_DATETIME
  69, // ARGUMENT_OUT_OF_BOUND
  72, // CANNOT_PARSE_NUMBER
  108, // NO_DATA_TO_INSERT
  117, // INCORRECT_DATA: unknown and repeated fields, too
  128, // TOO_LARGE_ARRAY_SIZE
  130, // CANNOT_READ_ARRAY_FROM_TEXT
  131, // TOO_LARGE_STRING_SIZE
  153, // ILLEGAL_DIVISION, in a column's default
  190, // SIZES_OF_ARRAYS_DONT_MATCH
  321, // VALUE_IS_OUT_OF_RANGE_OF_DATA_TYPE
  349, // CANNOT_INSERT_NULL_IN_ORDINARY_COLUMN
  376, // CANNOT_PARSE_UUID
  395, // FUNCTION_THROW_IF_VALUE_IS_NON_ZERO, in a column's default
  407, // DECIMAL_OVERFLOW
  441, // CANNOT_PARSE_DOMAIN_VALUE_FROM_STRING
  467, // CANNOT_PARSE_BOOL
  469, // VIOLATED_CONSTRAINT
  632, // UNEXPECTED_DATA_AFTER_PARSED_VALUE
  675, // CANNOT_PARSE_IPV4
  676, // CANNOT_PARSE_IPV6
  691, // UNKNOWN_ELEMENT_OF_ENUM
]);
