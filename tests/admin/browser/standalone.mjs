// Browser steps for a cluster without PicoMQ, which runs the jobs `notes` and `broken`.

import assert from 'node:assert/strict';

import { launch } from './launch.mjs';

const browser = await launch();
try {
  const page = await browser.newPage({ viewport: { width: 1280, height: 900 } });
  page.setDefaultTimeout(60_000);
  await page.goto(String(process.env.DASHBOARD));
  const jobs = page.locator('#verdict + #jobs');
  for (const text of [/OK.*notes.*every 1m.*done/, /broken.*trap/]) {
    await jobs.locator('li', { hasText: text }).first().waitFor();
  }
  await page.locator('#backup', { hasText: 'Current' }).waitFor();
  assert.doesNotMatch(await jobs.innerText(), /cleaner/);
  assert.doesNotMatch(await page.locator('body').innerText(), /PicoMQ|Backlog|Reclaim/);
  await page.screenshot({ path: `${process.env.SHOTS}/standalone.png`, fullPage: true });

  await page.locator('.nodes li', { hasText: /\D3 jobs/ }).waitFor();
  const choices = await page.getByLabel(/^Job(?!s)/).locator('option').allTextContents();
  assert.deepEqual(choices.sort(), ['All jobs', 'backup', 'broken', 'notes']);

  const summaries = await page.evaluate(async () => {
    const { groupSummary } = await import(`${location.origin}/assets/groups.js`);
    return [['b', 'a'], ['', 'a'], ['', '']].map((texts) => groupSummary(texts.map((summary) => ({ summary }))));
  });
  assert.deepEqual(summaries, [{ label: 'latest', text: 'b' }, { label: 'earlier', text: 'a' }, { label: '', text: '' }]);

  await page.getByRole('link', { name: 'Operations' }).click();
  await page.getByRole('button', { name: 'Plan a pass' }).waitFor();
  assert.doesNotMatch(await page.locator('body').innerText(), /PicoMQ|orphan|stream/);
} finally {
  await browser.close();
}
