// One job's row, in the list and at the top of its page.

import { h } from './dom.js';
import { healthChip, needsAttention, strip } from './health.js';
import { canaryNote } from './rollout.js';
import { ago, dayAndTime, moment, nearestSecond, span } from './text.js';

/** @typedef {import('./health.js').Health} Health */

/**
 * What the holder of a job's lease is doing with it.
 * @typedef {object} Report
 * @property {string} version
 * @property {string} state
 * @property {Parameters<typeof canaryNote>[0]} wanted
 * @property {{kind: string, text: string} | null} waits_for
 */

/** @type {Record<string, string>} */
const WAITS = {
  leader: 'needs a leader',
  unfreeze: 'frozen',
  enable: 'once enabled',
  grant: 'needs a grant',
  deploy: 'needs a deploy',
  load: 'loading',
  canary: 'after its canary',
  request: 'on request',
  connection: 'needs a connection',
  key: 'its key is locked',
  store: 'needs the store',
};

/** @type {(at: number, now: number) => unknown} */
const time = (at, now) => h('time', { title: moment(at) }, dayAndTime(at, now));

/** @type {(job: Health, now: number) => unknown} */
const lastSuccess = ({ last_success: at }, now) => (at === null
  ? h('span', { class: 'calm' }, 'none recorded')
  : [h('span', null, ago(at, now)), time(at, now)]);

/**
 * @param {Health} job
 * @param {Report | undefined} report
 * @param {number} now
 */
function nextRun({ next_run: at }, report, now) {
  const waits = report?.waits_for;
  if (waits && WAITS[waits.kind]) return h('span', { class: 'calm', title: `Waits for ${waits.text}` }, WAITS[waits.kind]);
  if (report?.state === 'running') return h('span', null, 'running now');
  if (at === null) return h('span', { class: 'calm' }, '–');
  return [h('span', null, at - now < 1000 ? 'due' : `in ${span(at - now)}`), time(nearestSecond(at), now)];
}

/** @type {(name: string, label: string, ...content: unknown[]) => unknown} */
const cell = (name, label, ...content) => h('div', { class: name }, h('small', { class: 'label' }, label), content);

/** Each cell has its own label for screen readers and narrow screens. */
export const columnTitles = () => h('div', { class: 'job titles', 'aria-hidden': 'true' },
  ['Health', 'Job and schedule', 'Last success', 'Next run', 'Recent runs, newest last'].map((title) => h('small', null, title)));

/**
 * @param {Health} job
 * @param {{report: Report | undefined, now: number, buttons: unknown, notice: unknown}} context
 */
export function jobRow(job, { report, now, buttons, notice }) {
  const latest = job.last_attempt ? job.last_attempt.summary || job.last_attempt.outcome : 'no run yet';
  const reason = needsAttention(job) && job.reason;
  const canary = report && canaryNote(report.wanted);
  return h('div', { class: `job ${job.state}`, key: 'job' },
    h('div', { class: 'health' }, healthChip(job.state),
      needsAttention(job) && job.since !== null && h('time', { title: `Since ${moment(job.since)}` }, `for ${span(now - job.since)}`),
      job.state === 'off' && ['disabled', 'stopped'].includes(report?.state ?? '') && h('small', null, report?.state)),
    h('div', { class: 'identity' },
      h('a', { class: 'name', href: `#/plugins/${job.plugin}` }, h('strong', null, job.plugin), ' ', h('span', null, report?.version)),
      h('small', { class: 'schedule' }, job.schedule)),
    cell('success', 'Last success', lastSuccess(job, now)),
    cell('upcoming', 'Next run', nextRun(job, report, now)),
    cell('recent', 'Recent runs', strip(job), job.state !== 'failing' && h('small', { class: 'last', title: latest }, latest)),
    buttons,
    (reason || canary) && h('p', { class: 'reason' }, canary, reason),
    notice);
}
