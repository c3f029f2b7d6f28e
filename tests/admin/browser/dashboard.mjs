// What somebody does who opens the dashboard. Lines on standard output ask the
// test for something to happen; it answers when it has.

import { createInterface } from 'node:readline';

import { launch } from './launch.mjs';
import { checkOperations } from './operations.mjs';
import { checkPluginPage, checkRollback } from './plugin.mjs';
import { checkRequests } from './requests.mjs';
import { checkRollout } from './rollout.mjs';
import { checkStorage } from './storage.mjs';

const answers = createInterface({ input: process.stdin })[Symbol.asyncIterator]();

// Far above what anything takes, on a machine that is busy.
const LONG = 60_000;

async function happen(what) {
  console.log(what);
  await answers.next();
}

function check(holds, what) {
  if (!holds) throw new Error(what);
}

const browser = await launch();
const context = await browser.newContext({ viewport: { width: 1280, height: 900 }, colorScheme: 'light' });
context.setDefaultTimeout(LONG);
const page = await context.newPage();

const troubles = [];
page.on('pageerror', (error) => troubles.push(`${error}`));
page.on('console', (message) => {
  // A refusal is shown by the page; the browser notes it too.
  if (message.type() === 'error' && !message.text().includes('Failed to load resource')) troubles.push(message.text());
});
const asked = new Set();
page.on('request', (request) => asked.add(new URL(request.url()).origin));

const has = (selector, text) => page.locator(selector, { hasText: text }).first().waitFor();
async function shoot(name) {
  await page.evaluate(() => window.scrollTo(0, 0));
  await page.screenshot({ path: `${process.env.SHOTS}/${name}.png`, fullPage: true });
}

// Load: the other node leads, this one follows, and time goes by.
await page.goto(process.env.DASHBOARD);
await has('#leader', /anna-.* is the leader/);
await has('#link', 'live');
await has('#plugin-cleaner .chip', 'OK');
await has('#run-list', 'cleaner');
const before = await page.locator('#left').textContent();
await page.waitForFunction((text) => document.querySelector('#left').textContent !== text, before);
await has('#lease-list', /sweeps.*(anna|bert)-.* left/);
const cleaned = page.locator('.run', { hasText: 'cleaner' }).first();
await cleaned.locator('button').click();
await cleaned.getByRole('button', { name: 'Unlock to see the log' }).click();
await page.locator('#token').fill(process.env.TOKEN);
await page.keyboard.press('Enter');
await cleaned.locator('.more', { hasText: /CleanDestroyedObjects: \d+ applied/ }).waitFor();
await shoot('follower');
await checkPluginPage({ page, has, shoot, happen });

// A takeover shows without a reload.
const epoch = await page.locator('#epoch').textContent();
await happen('crash the leader');
await has('#leader', 'This node is the leader');
check(await page.locator('#epoch').textContent() !== epoch, 'the epoch has changed');

// A plugin that fails is named, and its run says why.
await happen('break a plugin');
await has('.concerns', 'broken');
await has('#verdict.bad', 'broken');
await has('#job-list li:first-child .reason', 'the tape has ended');
await has('.run.failed', /trapped.*\d+ attempts/);
await page.locator('#plugin-broken .name').click();
await has('#plugin-log .error', 'the tape has ended');
await page.locator('.run.failed button').first().click();
await has('.run.failed .last', 'the tape has ended');
await has('.run.failed .more .log .error', 'the tape has ended');
await shoot('failed');
await page.goBack();

// Somebody who has no token changes nothing.
await page.getByRole('button', { name: 'Lock', exact: true }).click();
const expiry = page.locator('#plugin-expiry');
await expiry.getByRole('button', { name: 'Disable' }).click();
await page.locator('#token').fill('not-the-token-at-all');
await page.locator('#confirm').click();
await has('#error', 'invalid token');
await shoot('refused');
check(!(await expiry.textContent()).includes('disabled'), 'nothing has changed');

// With it: by keyboard alone, with a name and a reason.
await page.locator('#token').fill(process.env.TOKEN);
await page.keyboard.press('Enter');
await page.locator('#who').fill('ann');
await page.keyboard.press('Tab');
await page.keyboard.type('OPS-7');
await page.keyboard.press('Enter');
await has('#plugin-expiry', 'disabled');
await has('#toast', 'done');
await expiry.locator('.name').click();
await has('#more-expiry', 'OPS-7');
await shoot('leader');

// The name is remembered. What runs because of it says so; where no reason is kept, none is
// asked for.
async function confirm(reason) {
  if (reason) await page.locator('#why').fill(reason);
  else check(await page.locator('#why').count() === 0, 'a reason is asked for and dropped');
  await page.locator('#who').press('Enter');
  await page.locator('#confirm').waitFor({ state: 'detached' });
}
await expiry.getByRole('button', { name: 'Enable' }).focus();
await page.keyboard.press('Space');
await confirm('OPS-8');
await expiry.getByRole('button', { name: 'Disable' }).waitFor();
await has('#more-expiry', 'OPS-8');
await expiry.getByRole('button', { name: 'Run now' }).click();
for (const [input, error] of [['{', 'as JSON'], ['1', 'would ignore the input']]) {
  await page.locator('#input').fill(input);
  await page.locator('#confirm').click();
  await has('#error', error);
}
await page.locator('#input').fill('');
await confirm();
const ran = page.locator('.run', { hasText: 'expiry' }).first();
await ran.locator('button').click();
await ran.locator('.more', { hasText: 'Requested by' }).filter({ hasText: 'ann' }).waitFor();
await page.locator('#requested-list').getByRole('button', { name: 'Repeat' }).click();
await page.locator('#who').waitFor();
await confirm();
await page.locator('#requested-list li', { hasText: 'succeeded' }).nth(1).waitFor();

await page.getByRole('link', { name: 'Overview' }).click();
await checkRequests({ page, has, shoot, happen });
await checkStorage({ page, has, shoot, happen });
await checkOperations({ page, has, shoot, happen });

await checkRollback({ page, has, shoot });
await checkRollout({ page, has, shoot, happen });

// A node that does not answer is not taken for one that does.
await happen('stop the node');
await page.locator('#stale').waitFor();
await has('#link', 'no connection');
await has('#verdict', 'out of date');
await shoot('stale');
await happen('go on with the node');
await has('#link', 'live');
await page.locator('#stale').waitFor({ state: 'detached' });

// On a phone, in the dark: nothing is wider than the screen.
await page.emulateMedia({ colorScheme: 'dark' });
await page.setViewportSize({ width: 375, height: 800 });
const width = await page.evaluate(() => document.documentElement.scrollWidth);
check(width <= 375, `the page is ${width} wide`);
await shoot('phone');

// Nobody else is there to lead.
await page.locator('#step-down').click();
await confirm('OPS-10');
await has('#leader', 'No leader');

check(troubles.length === 0, troubles.join('\n'));
check(asked.size === 1, `it asked others: ${[...asked]}`);
await browser.close();
process.exit(0);
