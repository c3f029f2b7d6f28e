// Browser steps that preview and change a schedule.

import assert from 'node:assert/strict';

/**
 * Expects the unlocked page of `sql.totals`, which runs every 12 hours, in a browser in Tokyo.
 * @param {Omit<import('./storage.mjs').Session, 'happen'>} session
 */
export async function checkSchedule({ page, has, shoot }) {
  const url = `${new URL('/api/v1/plugins/sql.totals', page.url())}`;
  const headers = { Authorization: `Bearer ${process.env.TOKEN}` };
  const stored = async () => (await (await page.request.get(url, { headers })).json()).live.record.schedule;
  const field = page.locator('#schedule-text');

  /** @param {string} kind */
  async function open(kind) {
    await page.locator('#change-schedule').press('Enter');
    await page.getByRole('button', { name: kind, exact: true }).press('Enter');
  }
  async function confirm() {
    await page.locator('#who').press('Enter');
    await page.locator('#change-schedule:focus').waitFor();
  }

  await open('Interval');
  assert.equal(await field.inputValue(), '12h');
  await field.fill('<b>soon</b>');
  await has('#schedule-preview .bad', /./);
  assert.ok(await page.locator('#save-schedule').isDisabled());
  await page.keyboard.press('Escape');

  await open('Cron');
  await field.fill('0 3 1-7 * MON');
  await has('#schedule-preview .warn', 'MON#1');
  await field.fill(' CRON_TZ=Asia/Kolkata 0 3');
  // The text and the focus outlast a refresh.
  await page.waitForResponse(url);
  await page.waitForResponse(url);
  await page.keyboard.type(' * * MON#1');
  await has('#schedule-preview li:nth-child(5)', /^Mon [1-7] .*06:30:00/);
  await shoot('schedule');
  await page.keyboard.press('Enter');
  await page.locator('#who').waitFor();
  assert.deepEqual(await stored(), { interval_ms: 12 * 3_600_000 });
  await confirm();
  assert.deepEqual(await stored(), { cron: 'CRON_TZ=Asia/Kolkata 0 3 * * MON#1' });
  await has('#current-schedule', 'Asia/Kolkata');
  await has('#next-run', '06:30:00');

  // Someone else's change during the confirmation is not overwritten.
  await open('Interval');
  await field.fill('1h 30m');
  await page.keyboard.press('Enter');
  await page.locator('#who').waitFor();
  await page.request.post(`${url}/set`, {
    headers,
    data: { settings: { cron: '0 4 * * *', deadline: '2h' } },
    failOnStatusCode: true,
  });
  await page.locator('#who').press('Enter');
  await page.locator('#error').waitFor();
  assert.deepEqual(await stored(), { cron: '0 4 * * *' });
  await page.keyboard.press('Escape');
  await has('#save-schedule', 'Save');
  await has('#current-schedule', '0 4 * * *');
  await field.press('Enter');
  await has('dialog .notice', 'deadline');
  await confirm();
  assert.deepEqual(await stored(), { interval_ms: 90 * 60_000 });
  await has('#current-schedule', '1h 30m');

  await open('On request');
  await page.locator('#save-schedule').press('Enter');
  await confirm();
  assert.deepEqual(await stored(), { on_demand: true });
  await has('.upcoming', 'on request');
}
