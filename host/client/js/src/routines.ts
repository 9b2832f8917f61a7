/** Calls a routine in the database: a function, a procedure on MySQL, or a table's trigger on SQLite. */
import { adapterOf } from './adapters/index.js';
import { causes, Invalid } from './errors.js';
import type { Execute, Operation } from './flow.js';
import { PAYLOAD_BYTES_MAX_DEFAULT } from './message.js';
import { base64, checkSize } from './mysql.js';
import type { MySqlSession, Sql } from './mysql-session.js';
import { firstColumn } from './rows.js';
import type { Statements } from './statements.js';
import { type Database, derivedName, qualifiedName } from './table.js';

/** The suffix of a routine's name. */
type Routine = 'cancel' | 'cancel_id' | 'replace' | `endpoint_${string}`;

/** In the routine's order, and named like the columns of SQLite's table. */
type Arguments = Record<string, string | number | null>;

const COUNTS = ['cancelled', 'attempted', 'in_flight'];
/** The user variables in which MySQL's procedures leave their results. */
const VARIABLES: Partial<Record<Routine, string[]>> = {
  cancel: COUNTS,
  cancel_id: COUNTS,
  replace: ['id'],
  endpoint_add: ['endpoint_id'],
  endpoint_test: ['id'],
};
const POSTGRES_TOPICS = `case when n ->> 'topics' is not null then array(select json_array_elements_text(cast(n ->> 'topics' as json))) end`;
const POSTGRES_TYPES: Record<string, string> = { payload: 'json', headers: 'jsonb', config: 'jsonb' };

/** The unfinished call of each connection. Calls take turns, because a second statement reads the result. */
const unfinished = new WeakMap<object, Promise<unknown>>();

/** Calls a routine in the open transaction. `parse` gets an ID, or the counts with commas between them. */
export function callRoutine<Result>(
  connection: object,
  table: string,
  routine: Routine,
  values: Arguments,
  parse: (result: string) => Result,
): Result | Promise<Result> {
  const adapter = adapterOf(connection);
  const start = () => adapter.publish(new Call(adapter.database, table, routine, values));
  const rethrow = (error: unknown): never => {
    throw withAdvice(error, derivedName(table, routine.replace(/_.*/, '')));
  };
  let result: string | Promise<string>;
  try {
    result = unfinished.get(connection)?.then(start) ?? start();
  } catch (error) {
    return rethrow(error);
  }
  if (typeof result === 'string') return parse(result);
  const forget = () => unfinished.get(connection) === turn && unfinished.delete(connection);
  const turn: Promise<unknown> = result.then(forget, forget);
  if (adapter.database !== 'postgres') unfinished.set(connection, turn);
  return result.then(parse, rethrow);
}

/** Says how to create routines that are missing. `name` is how their names begin. */
export function withAdvice(error: unknown, name: string): unknown {
  const innermost = causes(error).findLast((cause) => cause.originalMessage ?? cause.message);
  const text = String(innermost?.originalMessage ?? innermost?.message);
  if (!text.includes(name) || !/does not exist|no such table/.test(text)) return error;
  return new Invalid(`${name} does not exist: run "outboxd migrate"`, { cause: error });
}

class Call implements Operation<string> {
  readonly table: string;
  readonly #database: Database;
  readonly #routine: Routine;
  readonly #values: Arguments;
  /** The size of a payload that this client allows, but the routine would reject by default. Bytes. */
  readonly #largePayload: number | undefined;

  constructor(database: Database, table: string, routine: Routine, values: Arguments) {
    this.table = table;
    this.#database = database;
    this.#routine = routine;
    this.#values = values;
    const bytes = new TextEncoder().encode(String(values['payload'] ?? '')).length;
    this.#largePayload = bytes > PAYLOAD_BYTES_MAX_DEFAULT ? bytes : undefined;
  }

  run({ isOpen }: Statements, query: Execute, runWrite: Execute = query): string | Promise<string> {
    const json = [JSON.stringify(this.#values)];
    if (this.#database === 'postgres') return andThen(runWrite(this.#postgresCall(isOpen), json), firstValue);
    const columns = Object.keys(this.#values);
    const values = columns.map((column) => `json_extract(n.value, '$.${column}')`).join(', ');
    if (this.#routine.startsWith('endpoint_')) {
      const action = this.#routine.slice('endpoint_'.length);
      const call = `insert into ${this.#name('endpoint_call')} (action, ${columns.join(', ')})
select '${action}', ${values} from (select ? as value) as n where ${isOpen} returning ${action === 'test' ? 'message_id' : 'id'}`;
      return andThen(runWrite(call, json), firstValue);
    }
    const target = this.#name(this.#routine === 'replace' ? 'replace' : 'cancel');
    // Some drivers run only statements that return rows.
    const insert = `insert into ${target} (${columns.join(', ')})
select ${values} from (select ? as value) as n where ${isOpen} returning 'done'`;
    return andThen(runWrite(insert, json), () => andThen(query(...this.#sqliteResult()), firstValue));
  }

  /** The procedure itself fails outside a transaction. */
  async runOnMySql({ query }: MySqlSession): Promise<string> {
    const values = Object.values(this.#values);
    const list = values.map((value) => (typeof value === 'string' ? 'convert(from_base64(?) using utf8mb4)' : String(value)));
    // Sequelize returns nothing for a statement that begins with `call`.
    const call = `/* outboxd */ call ${this.#name(this.#routine)}(${list.join(', ')})`;
    const parameters = values.filter((value) => typeof value === 'string').map(base64);
    const bytes = parameters.reduce((sum, parameter) => sum + parameter.length, call.length);
    if (bytes > PAYLOAD_BYTES_MAX_DEFAULT) await checkSize(query, bytes);
    if (this.#largePayload) {
      await query(`set @outboxd_callers_max = @outboxd_payload_max, @outboxd_payload_max = ${this.#largePayload}`, []);
    }
    try {
      await query(call, parameters);
    } finally {
      if (this.#largePayload) await query('set @outboxd_payload_max = @outboxd_callers_max', []);
    }
    const variables = VARIABLES[this.#routine]?.map((name) => `@outbox_${name}`);
    if (!variables) return '';
    return firstValue(await query(`select cast(concat_ws(',', ${variables.join(', ')}) as char(100)) as result`, []));
  }

  #postgresCall(isOpen: string): string {
    const list = Object.keys(this.#values).map((name) => {
      if (name.endsWith('_ms')) return `cast(n ->> '${name}' as bigint) * interval '1 millisecond'`;
      const type = this.#routine === 'cancel_id' ? 'uuid' : (POSTGRES_TYPES[name] ?? 'text');
      return name === 'topics' ? POSTGRES_TOPICS : `cast(n ->> '${name}' as ${type})`;
    });
    const limit = `greatest(nullif(current_setting('outboxd.payload_max', true), '')::bigint, ${this.#largePayload})`;
    const allow = this.#largePayload ? ` and set_config('outboxd.payload_max', ${limit}::text, true) is not null` : '';
    // The counts are a row, which is written in parentheses.
    return `select btrim(cast(${this.#name(this.#routine)}(${list.join(', ')}) as text), '()') as id
from cast(cast($1 as text) as json) as n where ${isOpen}${allow}`;
  }

  #sqliteResult(): Sql {
    if (this.#routine === 'replace') {
      const names = [this.#values['topic'], this.#values['replace_key']].map(String);
      return [`select message_id from ${this.#name('replacements')} where topic = ? and replace_key = ?`, names];
    }
    const counts = COUNTS.map((count) => `count(nullif(outcome = '${count}', 0))`);
    return [`select ${counts.join(` || ',' || `)} as result from ${this.#name('cancelled')}`, []];
  }

  #name(suffix: string): string {
    return qualifiedName(this.#database, this.table, suffix);
  }
}

/** Continues synchronously if the driver is synchronous. */
function andThen(rows: ReturnType<Execute>, next: (rows: unknown[]) => string | Promise<string>): string | Promise<string> {
  return Array.isArray(rows) ? next(rows) : Promise.resolve(rows).then(next);
}

function firstValue(rows: unknown): string {
  const [value] = firstColumn(rows);
  if (value === undefined) throw new Invalid('the transaction was rolled back during the call: await it');
  return value;
}
