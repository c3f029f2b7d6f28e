// Browser steps for the Storage section, the charts and collapsed runs.

import assert from 'node:assert/strict';

/**
 * @typedef {object} Session
 * @property {import('playwright-core').Page} page
 * @property {(selector: string, text: string | RegExp) => Promise<void>} has Waits for text.
 * @property {(name: string) => Promise<void>} shoot Saves a screenshot.
 * @property {(event: string) => Promise<void>} happen Asks the test for a cluster event.
 */

const MARKUP = '<img src=x>';

/**
 * Expects a new leader whose predecessor deleted 60 objects, and an unlocked page.
 * @param {Session} session
 */
export async function checkStorage(session) {
  const { page, has, shoot, happen } = session;
  await has('#reclaimed', `${process.env.RECLAIMED}60 objects removed`);
  await has('#reclaimable', 'Not measured');
  await has('#breakdown', 'has not been measured yet');
  await checkRuns(session);

  await happen('leave an orphan');
  await page.getByRole('button', { name: 'Measure now' }).click();
  await has('#breakdown time', /Measured (just now|.* ago)/);
  await has('#breakdown tr', /Live.*%37/);
  await has('#breakdown tr', /Orphaned.*2\.0 KiB/);
  await has('#reclaimable .figure', '2.0 KiB');
  await page.getByText('How to reclaim it').click();
  await has('#breakdown code', 'orphans');
  await checkChart(session);
  await shoot('storage');
  await page.emulateMedia({ colorScheme: 'dark' });
  await checkBackup(session);
  await checkFailures(session);
  await page.emulateMedia({ colorScheme: 'light' });
}

/** @param {Session} session */
async function checkRuns({ page, has, happen }) {
  for (const text of [/cleanerdone.*bert/, /cleaner2 runs/, /cleaner3 runs.*Freed: \d+ B/]) {
    await happen('destroy an object');
    await has('#run-list > .run', text);
  }
  await has('#reclaimed', '63 objects removed');
  const group = page.locator('.group', { hasText: 'cleaner' });
  assert.equal(await group.locator('.run').count(), 0);
  await group.locator('button').press('Enter');
  assert.equal(await group.locator('.run').count(), 3);
}

/** @param {Session} session */
async function checkChart({ page, has }) {
  const chart = page.getByRole('slider', { name: 'Live objects over time' });
  await chart.hover({ position: { x: 1, y: 20 } });
  await has('.tip', /^40 at \d\d:\d\d:\d\d$/);
  assert.deepEqual(await chart.locator('..').locator('.scale span').allTextContents(), ['40', '20', '0']);
  await page.mouse.move(0, 0);
  await page.locator('.tip').waitFor({ state: 'detached' });
  for (const [key, index] of [['Home', '0'], ['ArrowLeft', '0'], ['ArrowRight', '1']]) {
    await chart.press(key);
    assert.equal(await chart.getAttribute('aria-valuenow'), index);
  }
  assert.equal(await page.locator('.tip').textContent(), await chart.getAttribute('aria-valuetext'));
}

/**
 * Alters the node's real response to reach states that a local directory cannot produce.
 * @param {Session} session
 */
async function checkFailures({ page, has, shoot }) {
  const url = '**/api/v1/usage';
  await page.route(url, (route) => route.fulfill({ status: 503, json: { message: 'the node is busy' } }));
  await page.reload();
  await has('#breakdown', 'Cannot load the breakdown: the node is busy');
  await page.unroute(url);

  await page.route(url, async (route) => {
    const json = await (await route.fetch()).json();
    json.error = 'the store is unreachable';
    Object.assign(json.usage, { complete: false, problems: ['listing versions was denied'] });
    json.usage.measured_at -= 3 * 86_400_000;
    json.usage.categories.noncurrent_versions = { bytes: null, objects: null, complete: false, reclaimable_bytes: 0 };
    json.usage.live.streams[0].name = MARKUP;
    await route.fulfill({ json });
  });
  await page.reload();
  await has('#breakdown .notice', 'failed: the store is unreachable');
  await has('#breakdown .notice', 'incomplete: listing versions was denied');
  await has('#breakdown time.warn', '3 days ago');
  await has('#breakdown tr', /Noncurrent versions.*unknown/);
  await has('#reclaimable .figure', '≥ 2.0 KiB');
  await page.getByText('Largest streams').click();
  await has('#breakdown dt', MARKUP);
  await shoot('incomplete');
  await page.unrouteAll({ behavior: 'wait' });
}

/** @param {Session} session */
async function checkBackup({ page, has }) {
  const healthy = { current_at: null, bytes: 0, failing: false, stale: false, off: false };
  for (const [field, text] of [['off', 'Off'], ['stale', 'Stale'], ['failing', 'Failing']]) {
    await page.route('**/api/v1/nodes?*', async (route) => {
      const json = await (await route.fetch()).json();
      await route.fulfill({ json: { ...json, backup: { ...healthy, [field]: true } } });
    });
    await page.reload();
    await has('#backup', text);
    await page.unrouteAll({ behavior: 'wait' });
  }
}
