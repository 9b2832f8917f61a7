/** The message was not published. Errors of the database are thrown as its driver throws them. */
export class PublishError extends Error {
  override name = 'PublishError';
}

/** The message, the table's name or the connection cannot be used. The text says why, and what to do. */
export class Invalid extends PublishError {
  override name = 'Invalid';
}

/** Each time, the row that held the dedup key was deleted before it could be looked up. Try the transaction again. */
export class DedupKeyUnsettled extends PublishError {
  override name = 'DedupKeyUnsettled';
}

export function idTaken(id: string): Invalid {
  return new Invalid(
    `the id ${id} is taken by another message; give each an id of its own, and a dedup key to what may be published twice`,
  );
}
