// Browser steps for a held run. The job `row-ttl.all` would empty a table with markup in its name.

import assert from 'node:assert/strict';

import { launch } from './launch.mjs';

const browser = await launch();
try {
  const page = await browser.newPage({ viewport: { width: 1280, height: 900 } });
  page.setDefaultTimeout(60_000);
  await page.goto(String(process.env.DASHBOARD));
  const notice = page.locator('.job .held', { hasText: '<img src=x>' });
  await notice.waitFor();
  for (const width of [320, 1280]) {
    await page.setViewportSize({ width, height: 900 });
    await page.screenshot({ path: `${process.env.SHOTS}/held-${width}.png`, fullPage: true });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width);
  }

  await page.locator('#job-list .name', { hasText: 'row-ttl.all' }).click();
  await page.locator('.locked button').click();
  await page.locator('#token').fill(String(process.env.TOKEN));
  await page.keyboard.press('Enter');
  await page.locator('.single .held').getByRole('button', { name: 'Approve…' }).click();
  await page.locator('#held-summary', { hasText: '<img src=x>' }).waitFor();
  assert.equal(await page.locator('main img, dialog img').count(), 0);
  await page.locator('#who').fill('ann');
  await page.screenshot({ path: `${process.env.SHOTS}/held-question.png` });
  await page.locator('#confirm').click();

  await page.locator('#requested-list li', { hasText: /succeeded.*by ann.*deleted 300 rows/ }).waitFor();
  await notice.waitFor({ state: 'detached' });
} finally {
  await browser.close();
}
