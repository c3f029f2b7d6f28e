// `run.current` in the fake host. This file is copied into a new JavaScript project.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { run } from './vendor/aedile-plugin/aedile.js';
import { FakeHost } from './vendor/aedile-plugin/testing.mjs';

test('a test chooses the run', () => {
  const host = new FakeHost('job');
  const first = run.current();
  Object.assign(host.currentRun, { id: 'second', trigger: 'request', scheduledAt: undefined });
  assert.deepEqual(first, { id: 'dry-run', trigger: 'schedule', scheduledAt: host.now });
  assert.deepEqual(run.current(), { id: 'second', trigger: 'request', scheduledAt: undefined });
});
