// HTTP, secrets and health in the fake host. This file is copied into a new JavaScript project.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { gzipSync } from 'node:zlib';

import { health, plugin, secrets } from './vendor/aedile-plugin/aedile.js';
import { FakeHost } from './vendor/aedile-plugin/testing.mjs';

const URL = 'https://hooks.example';

test('a fake `send` answers fetch, within the size limit', async () => {
  const headers = [{ name: 'content-encoding', value: 'gzip' }];
  new FakeHost('job').functions.http = { send: ({ body }) => ({ status: 200, headers, body: gzipSync(body) }) };
  assert.deepEqual(await (await fetch(URL, { method: 'PUT', body: '[1]' })).json(), [1]);
  const large = fetch(URL, { method: 'PUT', body: new Uint8Array(2 << 20) });
  await assert.rejects(large, ({ payload }) => payload.kind === 'response-too-large');
});

test('an uncaught timeout is retried', async () => {
  function send({ timeoutMs }) {
    throw { payload: { kind: 'timeout', message: `${Math.ceil(timeoutMs / 3_600_000)} hours` } };
  }
  new FakeHost('job').functions.http = { send };
  const { tick } = plugin({ configure() {}, tick: () => fetch(URL, { signal: AbortSignal.timeout(7_000_000) }) });
  await assert.rejects(tick(), { tag: 'retry', val: { afterMs: 0n, reason: '2 hours' } });
});

test('only a listed secret can be read', () => {
  new FakeHost('job').secrets.set('key', 'value');
  assert.equal(secrets.get('key'), 'value');
  assert.throws(() => secrets.get('other'), ({ payload }) => payload.kind === 'not-configured');
});

test('health is paged by name', () => {
  const host = new FakeHost('job');
  const [second, first] = [host.addJob('b', 'failing', { reason: 'down' }), host.addJob('a')];
  assert.deepEqual([health.jobs(undefined, 1), health.jobs('a', 10)], [[first], [second]]);
});
