// A plugin's page: the leader's account on a follower, and a rollback.

export async function checkPluginPage({ page, has, shoot, happen }) {
  await happen('deploy a plugin');
  await page.locator('#plugin-ledger .name').click();
  await has('#plugin-ledger .name', '2.0.0');
  await has('#plugin-ledger .last', 'done');
  await has('#more-ledger', /Reported by\s*anna, /);
  // Markup in a configuration or a key stays text.
  await has('#configuration', '"title": "<b>daily</b>"');
  await has('#stored-state', '<i>cursor</i>');
  await has('#grants li', /backup.prune\s*destructive/);
  await has('#grants li', 'kv-prefix=reports/');
  await shoot('plugin');
  await page.goBack();
  // Only the node that sweeps has this figure.
  await has('.tile', 'plus 0 orphans');
}

export async function checkRollback({ page, has, shoot }) {
  await page.getByRole('link', { name: 'Overview' }).click();
  await page.locator('#plugin-ledger .name').click();
  await page.getByRole('button', { name: 'Roll back to this' }).click();
  await page.locator('#confirm').click();
  await has('#error', 'failed its preflight');
  await shoot('preflight');
  await page.getByLabel('skip the preflight').check();
  await page.locator('#confirm').click();
  await has('#plugin-ledger .name', '1.0.0');
  await page.goBack();
}
