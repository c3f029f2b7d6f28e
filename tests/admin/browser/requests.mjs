// The page of all requests: its filters, its pages and the link to one request.

import assert from 'node:assert/strict';

/** Expects two finished requests of `expiry`, and none of `ledger`. */
export async function checkRequests({ page, has, shoot, happen }) {
  const rows = page.locator('#requested-list li.row');
  const ids = () => rows.locator('a').allTextContents();
  const showsRows = (count) => page.waitForFunction(
    (wanted) => document.querySelectorAll('#requested-list li.row').length === wanted, count);

  await happen('request runs of a disabled plugin');
  await page.getByRole('link', { name: 'Requests', exact: true }).click();
  await has('#requested-list li', /waiting.*by <b>ann<\/b>.*Waits for the job to be enabled/);
  await showsRows(20);
  await shoot('requests');
  const first = await ids();
  await page.locator('#next-page').click();
  await showsRows(5);
  assert.equal(new Set([...first, ...await ids()]).size, 25);
  assert.equal(await page.locator('#next-page').count(), 0);

  await happen('suspend the requests');
  const resume = rows.getByRole('button', { name: 'Resume' });
  await resume.nth(2).waitFor();
  await shoot('requests-suspended');
  await resume.first().click();
  await page.getByRole('dialog').getByRole('button', { name: 'Resume' }).click();
  await resume.nth(2).waitFor({ state: 'detached' });
  assert.equal(await resume.count(), 2);

  await page.locator('#filter-state').selectOption('succeeded');
  await showsRows(2);
  await page.locator('#filter-plugin').selectOption('ledger');
  await has('#requested-list', 'No requested runs.');
  await page.goBack();
  await showsRows(2);
  await page.reload();
  await showsRows(2);
  assert.equal(await page.locator('#filter-state').inputValue(), 'succeeded');

  const [id] = await ids();
  await rows.locator('a').first().click();
  await has('#request-facts', 'expiry');
  assert.deepEqual(await ids(), [id]);
  await shoot('request');
  await page.locator('#request-facts a').click();
  await has('#run-list .next', /^request, /);

  await page.goto(`${process.env.DASHBOARD}#/requests/expiry-0123456789abcdef`);
  await has('#requested-list', 'there is no');
  await page.goto(`${process.env.DASHBOARD}#/plugins/idle`);
  await has('#next-run', 'aedile plugin enable idle');
  await page.getByRole('link', { name: 'Overview' }).click();
}
