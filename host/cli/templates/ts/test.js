import assert from 'node:assert/strict';
import { test } from 'node:test';

import { maintenance } from './dist/plugin.js';
import { FakeHost } from './vendor/aedile-plugin/testing.mjs';

const DAY_MS = 24n * 60n * 60n * 1000n;

test('counts down from the first tick', async () => {
  const host = new FakeHost('{{name}}', { task: 'Renew', days: 7 });
  assert.equal((await maintenance.tick()).summary, 'Renew: due in 7 days');
  host.now += 7n * DAY_MS;
  assert.equal((await maintenance.tick()).summary, 'Renew: due now');
  assert.equal(host.metrics.days_left, 0);
  assert.equal(host.commands, 1, 'the start is written once');
});

test('rejects zero days', () => {
  assert.throws(() => maintenance.validateConfig('{"days": 0}'), /days must be/);
});
