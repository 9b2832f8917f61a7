// Posts each batch in one request. A payload's `do` makes its message, or the whole call, fail.
import { cancel, jsonOf, post, retry, save, setting } from 'outboxd';

export function handleBatch(messages) {
  const rows = messages.map((message) => ({ id: message.id, key: message.key, ...jsonOf(message) }));
  const find = (what) => rows.find((row) => row.do === what);
  if (find('throw')) throw new Error('a bad row');
  while (find('spin'));
  if (find('miscount')) return [undefined, ...rows.map(() => undefined)];
  if (find('save')) save(1);
  if (find('together')) {
    const outcome = outcomeOfPost(rows);
    return rows.map(() => outcome);
  }
  if (find('alone')) return rows.map((row) => outcomeOfPost([row]));
  post(setting('url') + (find('note')?.path ?? ''), rows);
  return rows.map((row, index) => {
    if (row.do === 'cancel') return cancel('rejected');
    return row.do === 'retry' && messages[index].attempt === 1 ? retry('later') : undefined;
  });
}

function outcomeOfPost(rows) {
  try {
    const { status } = post(setting('url'), rows);
    return status === 200 ? undefined : retry(`HTTP ${status}`);
  } catch (error) {
    return retry(error);
  }
}
