// Counts what a tab downloads in the minute after it has loaded, with 1,000 jobs.

import assert from 'node:assert/strict';

import { launch } from './launch.mjs';

const MINUTE_MS = 60_000;

const browser = await launch();
try {
  const page = await browser.newPage({ viewport: { width: 1280, height: 900 } });
  page.setDefaultTimeout(120_000);
  const session = await page.context().newCDPSession(page);
  await session.send('Network.enable');
  let bytes = 0;
  session.on('Network.dataReceived', ({ dataLength }) => { bytes += dataLength; });

  await page.goto(String(process.env.DASHBOARD));
  const lastMark = page.locator('[id="plugin-sql.tenant-0000"] .mark').nth(19);
  await lastMark.waitFor();
  await page.locator('#job-range', { hasText: '1,001 jobs' }).waitFor();
  const before = { bytes, run: await lastMark.getAttribute('href'), at: performance.now() };
  await page.waitForTimeout(MINUTE_MS);
  const perMinute = Math.round(((bytes - before.bytes) * MINUTE_MS) / (performance.now() - before.at));
  console.log(`${perMinute} bytes a minute`);
  assert.ok(perMinute < 1_000_000);
  assert.notEqual(await lastMark.getAttribute('href'), before.run);
  await page.screenshot({ path: `${process.env.SHOTS}/thousand.png`, fullPage: true });
} finally {
  await browser.close();
}
