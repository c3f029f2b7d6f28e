// `run.current` in the fake host and in the build. This file is copied into a new JavaScript project.

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { test } from 'node:test';

import { run } from './vendor/aedile-plugin/aedile.js';
import { FakeHost } from './vendor/aedile-plugin/testing.mjs';
import { usesCurrentRun } from './vendor/aedile-plugin/usage.mjs';

const SDK = "from '../vendor/aedile-plugin/aedile.js';";
const RUN = "from 'aedile:maintenance/run@0.1.0';";
const LIBRARIES = {
  'helper.js': `import { run } ${SDK} export const key = () => run.current().id;`,
  'node_modules/shared/index.js': `import { current } ${RUN} export const key = () => current().id;`,
  'node_modules/unrelated/index.js': 'export const key = (cursor) => cursor.current();',
};

test('a test chooses the run', () => {
  const host = new FakeHost('job');
  const first = run.current();
  Object.assign(host.currentRun, { id: 'second', trigger: 'request', scheduledAt: undefined });
  assert.deepEqual(first, { id: 'dry-run', trigger: 'schedule', scheduledAt: host.now });
  assert.deepEqual(run.current(), { id: 'second', trigger: 'request', scheduledAt: undefined });
});

for (const [source, expected] of [
  [`import { run } ${SDK} const read = run.current;`, true],
  [`import { run as other } ${SDK} other.current();`, true],
  [`import { run } ${SDK} const { current: read } = run;`, true],
  [`import {\n current as read,\n input\n} ${RUN}`, true],
  [`import { run } ${SDK} run.currentTrigger();`, true],
  [`import { job } ${SDK} job.random();`, true],
  ['Math.random();', false],
  ["import { key } from './helper.js';", true],
  ["import { key } from 'shared';", true],
  ["import { key } from 'unrelated';", false],
  [`import { run } ${SDK} const current = JSON.parse(run.input()).current;`, false],
]) {
  test(`the build decides ${expected} for ${source}`, async (context) => {
    const folder = mkdtempSync('usage-');
    context.after(() => rmSync(folder, { recursive: true }));
    const files = { ...LIBRARIES, 'plugin.js': `${source} export const maintenance = {};` };
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(folder, name)), { recursive: true });
      writeFileSync(join(folder, name), text);
    }
    assert.equal(await usesCurrentRun(join(folder, 'plugin.js'), ['run.input']), expected);
  });
}
