/** The message was not published. Errors of the database are thrown as its driver throws them. */
export class PublishError extends Error {
  override name = 'PublishError';
}

/** The message, the table's name or the connection cannot be used. The text says why, and what to do. */
export class Invalid extends PublishError {
  override name = 'Invalid';
}

/** An endpoint's URL, topics, headers or secret break a rule, or its state or the tenant's limit forbids the change. */
export class InvalidEndpoint extends Invalid {
  override name = 'InvalidEndpoint';
}

/** The tenant has no endpoint with this ID. */
export class EndpointNotFound extends InvalidEndpoint {
  override name = 'EndpointNotFound';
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

interface Cause {
  code?: unknown;
  errno?: unknown;
  originalCode?: unknown;
  message?: unknown;
  originalMessage?: unknown;
}

/** More than any library nests. It ends a cycle. */
const CAUSES_MAX = 8;

/** An error and those that it wraps: Drizzle's are in `cause`, Prisma's in `meta`, and Sequelize's in `original`. */
export function causes(error: unknown): Cause[] {
  const found: Cause[] = [];
  for (let next = error; next != null && found.length < CAUSES_MAX;) {
    const wrapper = Object(next);
    found.push(wrapper);
    next = wrapper.meta ?? wrapper.driverAdapterError ?? wrapper.original ?? wrapper.cause;
  }
  return found;
}

/** Whether an error has this error number of MySQL, or this SQLSTATE of PostgreSQL. */
export function hasCode(error: unknown, wanted: string): boolean {
  return causes(error).some(({ code, errno, originalCode }) => [code, errno, originalCode].map(String).includes(wanted));
}

export function otherDatabase(name: string): Invalid {
  return new Invalid(`this is a connection to ${name}; outboxd keeps its table in PostgreSQL, MySQL, MariaDB or SQLite`);
}
