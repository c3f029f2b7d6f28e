// Runs `table.toml` through the SDK. tests/libraries.rs describes the inputs.

import { bucket, health, idle, plugin, report, run, secrets } from '../../../../sdk/js/aedile.js';
import { results } from './rows.mjs';

/** @param {string} input */
async function summary(input) {
  if (input === 'random') return `${Math.random()} ${crypto.randomUUID()} ${crypto.getRandomValues(new Uint32Array(2))}`;
  if (input === 'health') return health.jobs(undefined, 100).map(({ name }) => name).join(' ');
  bucket.put('results.json', new TextEncoder().encode(await results(input, secrets.get)));
  return 'ok';
}

export const maintenance = plugin({
  configure: () => ({}),
  tick: async () => (run.input() ? report(await summary(JSON.parse(run.input())), 1n) : idle()),
});
