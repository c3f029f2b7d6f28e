// Browser steps for the Operations page.

import assert from 'node:assert/strict';

/**
 * Expects an unlocked page of the leader, and ends on the overview.
 * @param {import('./storage.mjs').Session} session
 */
export async function checkOperations({ page, has, shoot, happen }) {
  const press = (card, name) => page.locator(card).getByRole('button', { name, exact: true }).click();
  async function confirm(values = {}) {
    for (const [field, value] of Object.entries(values)) await page.locator(field).fill(value);
    await page.locator('#confirm').click();
    await page.locator('#confirm').waitFor({ state: 'detached' });
  }

  await happen('park an object');
  await has('#run-list .chip.warn', 'items failed');
  await page.getByRole('link', { name: 'Operations' }).click();
  await has('#parked li', /object \d+/);
  const [id] = (await page.locator('#parked li strong').textContent()).match(/\d+/);

  await press('#holds', 'Place a hold…');
  await page.locator('#target').fill('/no such stream');
  await page.locator('#confirm').click();
  await has('#error', 'no stream is named `/no such stream`');
  await page.locator('#duration').selectOption('1 day');
  await confirm({ '#target': ' 1 ', '#why': '<b>audit</b>' });
  await has('#holds li', /object 1ann, <b>audit<\/b>, until /);

  await page.locator('#explain input').fill(id);
  await press('#explain', 'Explain');
  await has('#explain .result', 'needs operator action');
  await page.getByLabel('Include orphans').check();
  await press('#plan', 'Plan a pass');
  await has('#plan li', `Keep ${id}`);

  await happen('delete a stream');
  await press('#undelete', 'List deleted streams');
  await press('#undelete', 'Restore…');
  await confirm({});
  await has('#undelete li', /\/lost%20one.*restored as \/lost%20one/);

  await page.getByLabel('Module').setInputFiles(process.env.MODULE);
  await page.getByLabel('Configuration').fill('{oops');
  await press('#deploy', 'Review');
  await has('#deploy .notice.bad', 'not valid JSON');
  await page.getByLabel('Configuration').fill('');
  await page.getByLabel('Grants').fill('commands.put-kv, ');
  await press('#deploy', 'Review');
  await has('#deploy li', /PutKv.*notes/);
  await shoot('operations');
  const viewport = page.viewportSize();
  await page.setViewportSize({ width: 375, height: 800 });
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth) <= 375, 'the page fits a phone');
  await shoot('operations-phone');
  await page.setViewportSize(viewport);
  await press('#deploy', 'Deploy…');
  await confirm({ '#why': 'OPS-9' });
  await has('#more-notes', /deploy 1\.0\.0 by ann OPS-9/);

  await page.goBack();
  await press('#holds', 'Release…');
  await confirm();
  await has('#holds', 'No holds.');
  await happen('repair the object');
  await press('#parked', 'Retry…');
  await confirm();
  await has('#parked', 'Nothing is parked.');

  await press('#freeze', 'Freeze…');
  await confirm({ '#why': 'OPS-11' });
  await has('#freeze', 'Frozen by ann (OPS-11)');
  await press('#freeze', 'Unfreeze…');
  await confirm();
  await has('#freeze', 'not frozen');
  await page.getByRole('link', { name: 'Overview' }).click();
  await has('#leader', 'This node is the leader');
}
