// A canary beside its live version, and the buttons that withdraw and promote it.

import assert from 'node:assert/strict';

/** Deploys its own plugin. */
export async function checkRollout({ page, has, shoot, happen }) {
  const decide = async (button) => {
    await page.locator(button).click();
    await page.locator('#who').fill('ann');
    await page.locator('#confirm').click();
    await page.locator('#rollout').waitFor({ state: 'detached' });
  };

  await page.getByRole('link', { name: 'Overview' }).click();
  await happen('deploy a live version');
  await happen('deploy a canary');
  await has('#plugin-trial .canary', /canary 3\.0\.0: \d of 50/);
  await page.locator('#plugin-trial .name').click();
  await has('#live-version', '2.0.0');
  await has('#candidate', '3.0.0');
  await has('#canary-progress', '1 of 50 dry runs');
  const rows = await page.locator('#differences tbody tr').allTextContents();
  assert.deepEqual(rows, ['config.title"<b>daily</b>""weekly"']);
  await shoot('rollout');
  await decide('#withdraw');
  await has('#configuration', 'daily');

  await happen('deploy a canary');
  await has('#candidate', '3.0.0');
  await decide('#promote');
  await has('#plugin-trial .name', '3.0.0');
  await has('#configuration', 'weekly');
  await page.getByRole('link', { name: 'Overview' }).click();
}
