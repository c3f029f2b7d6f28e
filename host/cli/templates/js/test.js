import assert from 'node:assert/strict';
import { test } from 'node:test';

import { maintenance } from './plugin.js';
import { FakeHost } from './vendor/aedile-plugin/testing.mjs';

test('records the count once', async () => {
  const host = new FakeHost('{{name}}', { prefix: '/logs/' });
  for (const key of ['/logs/a', '/logs/b', '/orders']) host.kv.set(key, '');
  await maintenance.tick();
  await maintenance.tick();
  assert.equal(host.kv.get('aedile/kv/{{name}}/keys'), '2');
  assert.equal(host.metrics.keys, 2);
  assert.equal(host.commands, 1);
});

test('rejects an empty prefix', () => {
  assert.throws(() => maintenance.validateConfig('{"prefix": ""}'), /must not be empty/);
});
