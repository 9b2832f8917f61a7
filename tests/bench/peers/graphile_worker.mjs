// Jobs are taken 500 at a time into a local queue and completed in batches, the fastest setting in its documentation.
// Logging is off; by default it writes two lines per job.
// Jobs have the payload of our messages, from the variable PAYLOAD.
// With a URL, a key and a body as further arguments, each job is a signed webhook.
import { createHmac } from "node:crypto";
import pg from "pg";
import { Logger, run, runMigrations } from "graphile-worker";
import { request } from "undici";

const [connectionString, count] = [process.argv[2], Number(process.argv[3])];
const [url, key, body] = process.argv.slice(4);

/** @param {string} id @returns {Promise<void>} */
async function post(id) {
  const timestamp = String(Math.floor(Date.now() / 1000));
  const signature = createHmac("sha256", key).update(`${id}.${timestamp}.${body}`).digest("base64");
  const headers = {
    "content-type": "application/json",
    "webhook-id": id,
    "webhook-timestamp": timestamp,
    "webhook-signature": `v1,${signature}`,
  };
  // `fetch` would take most of the time.
  const response = await request(url, { method: "POST", headers, body });
  await response.body.dump();
}

const pool = new pg.Pool({ connectionString, max: 20 });
await runMigrations({ pgPool: pool });
await pool.query(
  `select graphile_worker.add_jobs(array(
     select json_populate_record(null::graphile_worker.job_spec, $2::json)
     from generate_series(1, $1::int)))`,
  [count, `{"identifier":"noop","payload":${process.env.PAYLOAD}}`],
);
await pool.query("vacuum analyze");
await pool.query("checkpoint");
let done = 0;
const [begun, cpuBefore] = [performance.now(), process.cpuUsage()];
const ended = new Promise((resolve) => {
  globalThis.finish = resolve;
});
const runner = await run({
  pgPool: pool,
  noHandleSignals: true,
  logger: new Logger(() => () => {}),
  preset: { worker: { concurrentJobs: 24, localQueue: { size: 500 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 } },
  taskList: {
    noop: async (_payload, { job }) => {
      if (url) await post(job.id);
      done += 1;
      if (done === count) globalThis.finish();
    },
  },
});
await ended;
for (;;) {
  const { rows } = await pool.query("select count(*)::int as left from graphile_worker.jobs");
  if (rows[0].left === 0) break;
}
const seconds = (performance.now() - begun) / 1000;
const { user, system } = process.cpuUsage(cpuBefore);
await runner.stop();
console.log(JSON.stringify({ per_second: count / seconds, cpu: (user + system) / count }));
process.exit(0);
