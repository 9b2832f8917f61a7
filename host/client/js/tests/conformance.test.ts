/** Runs the scenarios that all clients share on every driver: a message exists if and only if its transaction committed. */
import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, before, describe, test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { type Cancelled, cancel, cancelId, type PgClient, type Published, publish, replace } from 'outboxd-client';
import { administer, deadlock, firstColumn, insertOrders, messagesOf } from './databases.js';
import { type Step, SUITE } from './scenarios.js';
import { drive, type Stage, type Steps, type Transaction } from './stage.js';
import { TESTED_DRIVERS } from './stages.js';

type StepOf<Name> = Extract<Step, { do: Name }>;

const ROLLBACK = new Error('the scenario rolls back');

/** One scenario on one stage. */
class Run {
  readonly topic = `conformance.${randomUUID()}`;
  readonly #stage: Stage;
  /** Publishes that nobody waits for until their transaction has ended. */
  readonly #started: Promise<unknown>[] = [];
  readonly #table: string;
  #ended: Transaction | undefined;
  #lastReplacement = '';

  constructor(stage: Stage, table: string) {
    this.#table = table;
    this.#stage = stage;
  }

  *steps(steps: Step[], tx?: Transaction): Steps {
    for (const step of steps) {
      if (step.do === 'transaction') yield* this.#transaction(step, tx);
      else if (step.do === 'publish') yield* this.#publish(step, tx);
      else if (step.do === 'replace' || step.do === 'cancel') yield* this.#callRoutine(step, tx);
      else if (step.do === 'other_connection') yield administer(this.#stage.database, this.#filled(step.sql));
      else yield* this.#inTransaction(step, tx ?? assert.fail(`${step.do} needs a transaction`));
    }
  }

  *#inTransaction(step: Step, tx: Transaction): Steps<unknown> {
    switch (step.do) {
      case 'write':
        return yield tx.sql(insertOrders(this.topic, step.order));
      case 'sql':
        return yield* this.#sql(step, tx);
      case 'start_publish':
        return this.#startPublish(step, tx);
      case 'deadlock':
        return yield deadlock(this.topic, async (sql) => tx.sql(sql));
      case 'unchanged': {
        const query = step.query[this.#stage.database];
        const before = firstColumn(yield tx.sql(query));
        assert.equal(before.length, 1);
        yield* this.steps(step.steps, tx);
        return assert.deepEqual(firstColumn(yield tx.sql(query)), before);
      }
      default:
        assert.fail(`unknown step ${JSON.stringify(step)}`);
    }
  }

  *#transaction(step: StepOf<'transaction'>, outer: Transaction | undefined): Steps {
    let current: Transaction | undefined;
    let hasRunAllSteps = false;
    const steps = (tx: Transaction) => this.steps(step.steps, tx);
    function* body(tx: Transaction): Steps {
      current = tx;
      yield* steps(tx);
      hasRunAllSteps = true;
      if (step.end === 'rollback') throw ROLLBACK;
    }
    try {
      yield (outer ?? this.#stage).transaction((tx) => drive(body(tx)));
    } catch (error) {
      if (error !== ROLLBACK && !(step.may_fail && hasRunAllSteps)) throw error;
    }
    assert.ok(hasRunAllSteps);
    this.#ended = current;
    for (const started of this.#started.splice(0)) yield started;
  }

  *#publish(step: StepOf<'publish'>, tx: Transaction | undefined): Steps {
    const connection = step.on === 'ended' ? this.#ended?.connection : (tx?.connection ?? this.#stage.outside);
    assert.ok(connection);
    let outcome = 'refused';
    try {
      const payload = step.content_type === undefined ? step.message : Uint8Array.of(0, 255, step.message);
      const options = { dedupKey: step.dedup_key, contentType: step.content_type };
      outcome = ((yield publish(connection as PgClient, this.topic, payload, options)) as Published).insertion;
    } catch (error) {
      if (step.expect !== 'refused' && step.expect !== 'any') throw error;
    }
    if (step.expect !== 'any') assert.equal(outcome, step.expect);
  }

  *#callRoutine(step: StepOf<'replace' | 'cancel'>, tx: Transaction | undefined): Steps {
    const [connection, options] = [(tx?.connection ?? this.#stage.outside) as PgClient, { table: this.#table }];
    let result: unknown;
    try {
      if (step.do === 'replace') result = yield replace(connection, this.topic, step.replace_key, step.message, options);
      else if (step.key === undefined) result = yield cancelId(connection, this.#lastReplacement, options);
      else result = yield cancel(connection, this.topic, step.key, options);
    } catch (error) {
      if (step.expect === 'refused') return;
      throw error;
    }
    assert.notEqual(step.expect, 'refused');
    const { id, cancelled, attempted, inFlight } = result as Published & Cancelled;
    if (step.do === 'replace') this.#lastReplacement = id;
    else assert.deepEqual([cancelled, attempted, inFlight], step.expect);
  }

  #startPublish(step: StepOf<'start_publish'>, tx: Transaction): void {
    const start = async () => publish(tx.connection, this.topic, step.message, { dedupKey: step.dedup_key });
    // An immediate runs after the driver has sent the rollback, and before it reads the response.
    this.#started.push((step.when === 'before_end' ? start() : setImmediate().then(start)).catch(() => {}));
  }

  *#sql(step: StepOf<'sql'>, tx: Transaction): Steps {
    let rows: unknown;
    try {
      rows = yield tx.sql(this.#filled(step.sql));
    } catch (error) {
      if (step.fails) return;
      throw error;
    }
    assert.ok(!step.fails, `${step.sql} did not fail`);
    if (step.returns !== undefined) assert.deepEqual(firstColumn(rows).map(Number), [step.returns]);
  }

  #filled(sql: string): string {
    return sql.replaceAll('{topic}', this.topic).replaceAll('{outbox}', this.#table);
  }
}

for (const [name, driver] of TESTED_DRIVERS) {
  describe(name, () => {
    let stage: Stage;
    before(async () => {
      stage = await driver.open();
    });
    after(() => stage.close());

    for (const scenario of SUITE.scenarios) {
      const skip = scenario.not_on?.[driver.database] ?? scenario.needs?.map((feature) => driver.lacks[feature]).find(Boolean);
      test(scenario.name, { skip: skip ?? false }, async () => {
        const run = new Run(stage, scenario.outbox ?? 'outbox');

        await drive(run.steps(scenario.steps));

        const orders = await administer(
          stage.database,
          `select n from conformance_orders where topic = '${run.topic}' order by n`,
        );
        const messages = await messagesOf(stage.database, run.topic, scenario.outbox);
        assert.deepEqual({ orders, messages }, { orders: scenario.orders, messages: scenario.messages });
      });
    }
  });
}
