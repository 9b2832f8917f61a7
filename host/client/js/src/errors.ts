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

/** `where` completes the advice for the caller's driver. */
export function noTransaction(where: string): Invalid {
  return new Invalid(`no transaction is open: write your rows and publish ${where}`);
}

export function rolledBack(): Invalid {
  return new Invalid('the transaction was rolled back while its messages were being written: await publishMany');
}

/** Whether an error has this error number of MySQL. Drizzle wraps it in `cause`, and Prisma in `meta`. */
export function hasCode(error: unknown, wanted: string): boolean {
  const { code, errno, cause, meta } = Object(error);
  const codes = [
    code,
    errno,
    cause?.code,
    cause?.errno,
    cause?.originalCode,
    meta?.code,
    meta?.driverAdapterError?.cause?.originalCode,
  ];
  return codes.some((each) => String(each) === wanted);
}

export function otherDatabase(name: string): Invalid {
  return new Invalid(`this is a connection to ${name}; outboxd keeps its table in PostgreSQL, MySQL, MariaDB or SQLite`);
}
