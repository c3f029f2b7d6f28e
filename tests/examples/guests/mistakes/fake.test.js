// The fake host judges each case as a module does.

import assert from 'node:assert/strict';
import { test } from 'node:test';

import { FakeHost } from '../../../../sdk/js/testing.mjs';
import { cases, maintenance } from './plugin.js';

/** @param {string} input */
async function outcomeOf(input) {
  const host = new FakeHost('mistakes');
  const database = host.addDatabase('app');
  host.input = JSON.stringify(input);
  try {
    await maintenance.tick();
    return 'ordinary';
  } catch (failure) {
    assert.deepEqual(database.committed, []);
    // The failure of an uncaught exception has no value.
    return failure.val === 'lost' ? 'lost' : 'refused';
  }
}

for (const [group, members] of Object.entries(cases)) {
  for (const name of Object.keys(members)) {
    test(`${group}.${name}`, async () => assert.equal(await outcomeOf(`${group}.${name}`), group));
  }
}

test('a test keeps its locales', () => {
  assert.equal((1234.5).toLocaleString('de'), new Intl.NumberFormat('de').format(1234.5));
});
