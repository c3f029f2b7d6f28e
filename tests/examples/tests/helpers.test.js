// JSON keys and `newRecords`. This file is copied into a new JavaScript project.

import assert from 'node:assert/strict';
import { beforeEach, test } from 'node:test';
import { inspect } from 'node:util';

import { Retry, getJson, idle, newRecords, newRecordsWith, plugin, records, setJson, streams } from './vendor/aedile-plugin/aedile.js';
import { FakeHost } from './vendor/aedile-plugin/testing.mjs';

const CHECKPOINT = 'aedile/kv/job/checkpoints/in';

/** @type {FakeHost} */
let host;
beforeEach(() => {
  host = new FakeHost('job');
});

/** @param {() => unknown} body */
const tick = (body) => plugin({ configure() {}, tick: () => Promise.resolve().then(body).then(idle) }).tick();
/** @param {number} start @param {number} end */
const range = (start, end) => Array.from({ length: end - start }, (_, index) => start + index);
/** @param {number[]} bodies @param {number} [partition] */
const add = (bodies, partition) => bodies.forEach((body) => host.addRecord('/in', body, { partition }));
/** @param {() => unknown} body @param {RegExp} pattern */
const assertFails = (body, pattern) => assert.rejects(tick(body), (failure) => pattern.test(inspect(failure)));

async function consume() {
  const seen = [];
  const { more } = await tick(() => seen.push(...newRecords('/in')));
  return [seen.map(({ body }) => Number(new TextDecoder().decode(body))), more];
}

test('five increments in a tick add one', async () => {
  const increment = () => range(0, 5).forEach(() => setJson('total', (getJson('total') ?? 0) + 1));
  await tick(increment);
  await tick(increment);
  assert.equal(host.kv.get('aedile/kv/job/total'), '2');
});

test('every partition is read once', async () => {
  assert.deepEqual(await consume(), [[], false]);
  host.addStream('/in', { partitions: 2 });
  add(range(0, 1500), 1);
  add(range(1500, 2500));
  assert.deepEqual(await consume(), [range(0, 2000), true]);
  assert.deepEqual(await consume(), [range(2000, 2500), false]);
  assert.deepEqual(await consume(), [[], false]);
  assert.equal(host.kv.get(CHECKPOINT), '{"0":1000,"1":1500}');
  assert.equal(host.commands, 2);
});

test('unhandled records are repeated', async () => {
  add([1, 2, 3]);
  await assertFails(() => {
    Array.from(newRecords('/in'));
    throw new Retry('later');
  }, /later/);
  await tick(() => {
    for (const { offset } of newRecords('/in')) if (offset === 1n) break;
  });
  assert.deepEqual(await consume(), [[2, 3], false]);
});

test('trimmed and recreated streams', async () => {
  add([1]);
  await consume();
  add([2, 3]);
  host.partitions.get(0n).startOffset = 2n;
  assert.deepEqual(await consume(), [[3], false]);
  assert.match(host.log[0], /offsets 1 to 1 of \/in were trimmed/);
  streams.delete(['/in']);
  add([4]);
  assert.deepEqual(await consume(), [[4], false]);
  assert.equal(host.kv.get(CHECKPOINT), '{"1":1}');
});

/** Counts the new records, and leaves the loop in the given way. @param {string} [leave] */
async function total(leave) {
  let found;
  const { more } = await tick(() => {
    found = newRecordsWith('in', { count: 0 });
    for (const { body } of found) {
      found.value.count += body.length;
      if (leave === 'stop') found.stop();
      if (leave === 'break') break;
      if (leave === 'fail') throw new Retry('later');
    }
  });
  return [found.value.count, more];
}

test('a value joins an existing checkpoint and outlives the stream', async () => {
  assert.deepEqual(await total(), [0, false]);
  add([1]);
  await consume();
  add([2, 3]);
  assert.deepEqual([await total(), await total()], [[2, false], [2, false]]);
  assert.equal(host.commands, 2);
  add([4]);
  await consume();
  assert.equal(host.kv.get(CHECKPOINT), '{"offsets":{"0":4},"value":{"count":2}}');
  streams.delete(['/in']);
  assert.deepEqual(await total(), [2, false]);
  await tick(() => (newRecordsWith('/in', {}).value = { count: 10 }));
  add([5]);
  assert.deepEqual(await total(), [11, false]);
});

test('a value stays exact however the loop ends', async () => {
  add([1, 2, 3]);
  assert.deepEqual(await total('stop'), [1, true]);
  await assert.rejects(total('break'), { tag: 'reject' });
  await assert.rejects(total('fail'), { tag: 'retry' });
  assert.deepEqual(await total(), [3, false]);
});

test('errors become failures', async () => {
  add([1]);
  for (const damaged of ['{', '[]', 'null', '{"0":-1}', '{"value":1}']) {
    host.kv.set(CHECKPOINT, damaged);
    await assertFails(() => [...newRecords('/in')], /reject.*checkpoints\/in/s);
  }
  await assertFails(() => records.append(0n, 0n, [{ headers: [] }]), /retry.*ends at offset 1/s);
  await assertFails(() => records.append(0n, 1n, []), /reject.*at least one/s);
  for (const value of [2n ** 53n, NaN, undefined]) assert.throws(() => setJson('a', value), /cannot be stored/);
  host.functions.commands.putKv = () => [{ tag: 'unknown' }];
  await assertFails(() => setJson('a', 1), /retry.*unknown/s);
});
