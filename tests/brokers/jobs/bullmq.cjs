// A BullMQ application. mod.rs describes its commands.
const { deepEqual, equal } = require('node:assert/strict');
const { appendFileSync } = require('node:fs');
const Redis = require('ioredis');
const { Queue, Worker } = require(process.env.LIBRARY);

const [command, id] = process.argv.slice(2);
const connection = new Redis(process.env.BROKER, { maxRetriesPerRequest: null });
const queue = new Queue('shipping', { connection });

async function takeAll() {
  const { opts, data, timestamp, ...job } = await connection.hgetall(`bull:shipping:${id}`);
  const events = (await connection.xrange('bull:shipping:events', '-', '+')).map(([, fields]) => fields);
  const lists = [await connection.lrange('bull:shipping:wait', 0, -1), await connection.zrange('bull:shipping:marker', 0, -1)];
  await connection.flushall();
  return [job, JSON.parse(opts), JSON.parse(data), timestamp.length, events, lists];
}

async function ship({ data, attemptsMade }) {
  if (data.order === 0 && attemptsMade === 0) throw new Error('not yet');
  appendFileSync('ran', `${data.order}\n`);
  return data.order;
}

const commands = {
  work: () => new Worker('shipping', ship, { connection, autorun: false }).run(),
  pause: () => queue.pause(),
  resume: () => queue.resume(),
  result: async () => equal((await queue.getJob(id)).returnvalue, 0),
  async compare() {
    const ours = await takeAll();
    await queue.add('ship', { order: 42 }, { jobId: id, attempts: 3, backoff: 100 });
    deepEqual(ours, await takeAll());
  },
};
commands[command]().then(() => process.exit());
