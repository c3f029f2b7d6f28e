// Graphile Worker with its default settings: `worker.mjs PACKAGES DATABASE_URL PORT CRON_JOBS`.
// A POST adds a job with its body as the payload. A GET returns the number of completed jobs.

import { createServer } from "node:http";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";

const [packages, connectionString, port, cronJobs] = process.argv.slice(2);
const { run, parseCrontab } = createRequire(`${packages}/`)("graphile-worker");

/**
 * Increments the counter `id`, if the payload names one.
 * @param {{id?: number}} payload
 * @param {{query: (text: string, values: unknown[]) => Promise<unknown>}} helpers
 * @returns {Promise<void>}
 */
async function job({ id }, helpers) {
  if (id !== undefined) await helpers.query("UPDATE counter SET n = n + 1 WHERE id = $1", [id]);
}

const lines = Array.from({ length: Number(cronJobs) }, (_, id) => `* * * * * job ?id=j${id} {id:${id}}`);
const runner = await run({ connectionString, parsedCronItems: parseCrontab(lines.join("\n")), taskList: { job } });
let completed = 0;
runner.events.on("job:success", () => completed++);

createServer(async (request, response) => {
  if (request.method === "POST") await runner.addJob("job", await json(request));
  response.end(String(completed));
}).listen(Number(port), "127.0.0.1");
