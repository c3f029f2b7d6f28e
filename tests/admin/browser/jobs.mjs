// Browser steps for the list of jobs and a job's page. `jobs_file` in browser.rs describes the jobs.

import assert from 'node:assert/strict';

import { launch } from './launch.mjs';
import { checkSchedule } from './schedule.mjs';

const browser = await launch();
const page = await browser.newPage({ viewport: { width: 1280, height: 900 }, timezoneId: 'Asia/Tokyo' });
page.setDefaultTimeout(60_000);
/** @type {Error[]} */
const errors = [];
page.on('pageerror', (error) => errors.push(error));

const JOBS = '**/api/v1/jobs?*';
const search = page.getByRole('searchbox');
const names = () => page.locator('#job-list .name strong').allTextContents();
/** @param {string} fragment */
const visit = (fragment) => page.goto(`${new URL(fragment, process.env.DASHBOARD)}`);
/** @param {string} name */
const row = (name) => `[id="plugin-${name}"]`;
/** @param {string | RegExp} name */
const button = (name) => page.getByRole('button', { name, exact: true });
/** @type {(selector: string, text: string | RegExp) => Promise<void>} */
const has = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor();

/**
 * Saves screenshots at three widths, and checks that the page fits each.
 * @param {string} name
 */
async function shoot(name) {
  for (const width of [320, 800, 1280]) {
    await page.setViewportSize({ width, height: 900 });
    await page.evaluate(() => window.scrollTo(0, 0));
    await page.screenshot({ path: `${process.env.SHOTS}/${name}-${width}.png`, fullPage: true });
    assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), width, name);
  }
}

/** @param {string} name */
async function runNow(name) {
  await page.locator(row(name)).getByRole('button', { name: 'Run now' }).press('Enter');
  await page.locator('#who').fill('ann');
  await page.keyboard.press('Enter');
  await page.locator('#confirm').waitFor({ state: 'detached' });
}

async function checkFailure() {
  await visit('#/');
  await has('#verdict.bad a', 'sql.totals');
  await has('.concerns', 'sql.totals');
  assert.match(await page.title(), /^1 failing/);
  assert.equal((await names())[0], 'sql.totals');
  await has(`${row('sql.totals')} .health`, 'Failing');
  await has(`${row('sql.totals')} .reason`, '<img src=x>');
  assert.equal(await page.locator('main img').count(), 0);
  assert.equal(await page.locator(`${row('sql.totals')} .success time`).count(), 0);
  await has(`${row('sql.leap-00')} .health`, 'New');
  await has(`${row('sql.leap-00')} .schedule`, '0 3 29 2 *');
  await has(`${row('sql.leap-00')} .upcoming time`, '12:00');
  await shoot('jobs');
}

async function checkRunPage() {
  // Its attempt and the entry that gives it up share a row, which starts with the cause.
  await has('#run-list .chip', /^failed$/);
  const rows = page.locator('#run-list > .run', { hasText: 'sql.totals' });
  assert.equal(await rows.count(), 1);
  assert.match(await rows.locator('.last').innerText(), /no such table.*no attempt left/);
  assert.deepEqual(await page.locator('#runs, #lease').allTextContents(), ['Runs', 'Lease']);

  const mark = page.locator(`${row('sql.totals')} .mark`);
  await mark.click();
  await page.locator('.locked button').click();
  await page.locator('#token').fill(String(process.env.TOKEN));
  await page.keyboard.press('Enter');
  await page.locator('#confirm').waitFor({ state: 'detached' });
  for (const text of [/Attempts1/, /Duration\d/, /SqlStatement: .*1 rejected/, /no such table/]) await has('#run', text);
  await has('#sql pre', 'DELETE FROM `<img src=x>`');
  await shoot('run');

  // A mark of an older version has only its time.
  const { jobs } = await (await page.request.get(`${new URL('/api/v1/jobs?search=totals', page.url())}`)).json();
  await visit('#/plugins/sql.totals/runs/1');
  await has('#run', 'no entry');
  await visit(`#/plugins/sql.totals/runs/${jobs[0].recent[0].started}`);
  await has('#run', jobs[0].recent[0].run_id);

  await visit('#/plugins/sql.yearly');
  await has('#sql pre', 'SELECT "a",');
  const sql = page.locator('#sql pre');
  assert.equal((await sql.textContent())?.split('\n').length, 2);
  assert.ok(await sql.evaluate((pre) => pre.scrollWidth <= pre.clientWidth && pre.scrollHeight <= pre.clientHeight));

  await visit('#/');
  await page.getByLabel('Order of jobs').selectOption('next-run');
  await has('#job-list li:first-child', 'backup');
  assert.deepEqual((await names()).slice(0, 2), ['backup', 'sql.totals']);
  await page.reload();
  await has('#job-list li:first-child', 'backup');
  await page.getByLabel('Order of jobs').selectOption('');
}

async function checkSearchAndPages() {
  await search.pressSequentially(' LEAP');
  await has('#job-range', '1–20 of 25');
  // A filter hides no failure from the verdict.
  await has('#verdict.bad a', 'sql.totals');
  const first = await names();
  await button('Next').press('Enter');
  await has('#job-range', '21–25 of 25');
  await has(':focus', /^Next$/);
  assert.equal(new Set([...first, ...await names()]).size, 25);

  await page.getByRole('link', { name: 'sql.leap-24' }).press('Enter');
  await page.locator('#durations').waitFor();
  await has('#alarm', '1 failing');
  await page.goBack();
  await has('#job-range', '21–25 of 25');
  assert.equal(await search.inputValue(), 'LEAP');

  await search.fill('<b>&%#');
  await button('Show all jobs').press('Enter');
  assert.equal(await search.inputValue(), '');
  await button(/^Failing/).press('Space');
  await has('#job-range', /^1 job$/);
  assert.deepEqual(await names(), ['sql.totals']);

  await visit('#/?search=leap&state=unknown&page=99');
  await has('#job-range', '21–25 of 25');
}

/** Alters the node's real responses, to change the page around the focus. */
async function checkRefreshes() {
  await search.fill('leap');
  await page.route(JOBS, (route) => route.fulfill({ status: 503, json: { message: 'the node is busy' } }));
  await has('#jobs .notice', 'the node is busy');
  await page.keyboard.type('-');
  await page.unrouteAll({ behavior: 'wait' });
  await page.locator('#jobs .notice').waitFor({ state: 'detached' });
  await page.keyboard.type('1');
  await has('#job-range', /^10 jobs$/);

  const before = await names();
  await page.getByRole('link', { name: 'sql.leap-15' }).focus();
  await page.route(JOBS, async (route) => {
    const json = await (await route.fetch()).json();
    await route.fulfill({ json: { ...json, jobs: json.jobs.reverse() } });
  });
  await has('#job-list li:first-child', 'sql.leap-19');
  assert.deepEqual(await names(), before.reverse());
  await has('a:focus', 'sql.leap-15');
  await page.unrouteAll({ behavior: 'wait' });
}

async function checkRecovery() {
  await visit('#/');
  await runNow('sql.create');
  await has(`${row('sql.create')} .health`, 'OK');
  await runNow('sql.totals');
  await page.locator('#verdict.good').waitFor();
  assert.equal(await page.locator('#alarm').count(), 0);

  await visit('#/plugins/sql.totals');
  const chart = page.getByRole('slider', { name: 'Durations' });
  await chart.press('Home');
  await has('#duration-reading', /: failed/);
  await chart.press('End');
  await has('#duration-reading', /: succeeded in \d/);
  await page.locator('.success time').waitFor();
  assert.deepEqual(await page.locator('.strip .mark').evaluateAll((marks) => marks.map((mark) => mark.classList[1])), ['failed', 'succeeded']);
}

/** A real job takes minutes to become late. */
async function checkVerdicts() {
  for (const [counts, doubt, colour] of [
    [{ ok: 999, failing: 1, late: 1 }, 'no leader', 'bad'],
    [{ ok: 999, late: 1 }, null, 'warn'],
    [{ ok: 999 }, 'no leader', 'warn'],
    [{ new: 1, off: 1 }, null, 'calm'],
    [{ ok: 1, new: 1, off: 1 }, null, 'good'],
  ]) {
    const all = { failing: 0, late: 0, ok: 0, new: 0, off: 0, ...counts };
    const verdict = await page.evaluate(async (args) => (await import('/assets/health.js')).verdict(...args), [all, doubt]);
    assert.equal(verdict.colour, colour, JSON.stringify(counts));
  }
}

/** Retries the first run of `sql.totals` from its page, and a failed request from its list. */
async function checkRetries() {
  const confirmRetry = async () => {
    await has('#dialog', 'same run id');
    await page.locator('#confirm').click();
    await page.locator('#confirm').waitFor({ state: 'detached' });
  };

  await visit('#/plugins/sql.totals');
  await page.locator('.strip .mark').nth(1).press('ArrowLeft');
  await page.locator('.strip .mark.failed:focus').press('Enter');
  const id = await page.locator('#run dt:text-is("Run id") + dd').textContent();
  // Its schedule has changed since, and it writes without a key.
  await has('#run .notice', 'had revision 1');
  await page.locator('#run').getByRole('button', { name: 'Retry', exact: true }).click();
  for (const text of ['had revision 1', 'without a transaction key']) await has('#dialog .notice', text);
  await shoot('retry-warnings');
  await confirmRetry();
  await has('#run', /done.*Triggerschedule.*Attempts2/);
  await visit('#/plugins/sql.totals');
  await has('#requested-list li', new RegExp(`succeeded.*Retry of run ${id}`));
  const retry = page.locator('#requested-list').getByRole('button', { name: 'Retry', exact: true });
  assert.equal(await retry.count(), 0);

  // Its table exists by now.
  await visit('#/plugins/sql.create');
  await runNow('sql.create');
  await retry.click();
  await confirmRetry();
  await has('#requested-list li', /failed.*Retry of run [0-9a-f]{32}/);
  await shoot('retry');
}

try {
  await checkFailure();
  await checkRunPage();
  await checkSearchAndPages();
  await checkRefreshes();
  await checkRecovery();
  await checkSchedule({ page, has, shoot });
  await checkVerdicts();
  await checkRetries();
  await visit('#/plugins/sql.totls');
  await has('.banner', 'sql.totals');
  assert.deepEqual(errors, []);
} finally {
  await browser.close();
}
