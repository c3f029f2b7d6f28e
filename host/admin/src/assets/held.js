// A run that a job holds for approval.

import { h } from './dom.js';
import { ago, moment } from './text.js';

/**
 * @typedef {object} HeldRun
 * @property {string} plugin
 * @property {string} summary The plugin's own text.
 * @property {number} count
 * @property {boolean} partial
 * @property {number} since
 * @property {boolean} outdated
 * @property {boolean} approved
 * @property {string} value What an approval sends back.
 */

/** @param {HeldRun} held */
export const approvalQuestion = (held) => ({
  title: `Approve the held run of ${held.plugin}?`,
  text: 'The job runs now. The approval serves this one run, which cannot be undone.',
  button: 'Approve',
  reason: false,
  fields: [
    h('p', { class: 'notice warn', id: 'held-summary' }, held.summary),
    h('p', null, `Count: ${held.partial ? 'at least ' : ''}${held.count.toLocaleString('en')}`),
  ],
});

/**
 * The line in a job's row.
 * @param {HeldRun} held
 * @param {number} now
 * @param {((held: HeldRun) => unknown) | null} approve Null if the job cannot be run from this page.
 */
export function heldNotice(held, now, approve) {
  const state = (held.outdated && 'The job has changed since, so its next run is checked again.')
    || (held.approved && 'It is approved for the next run.');
  return h('p', { class: 'notice warn held' },
    h('span', null, h('strong', { title: moment(held.since) }, `Held ${ago(held.since, now)}: `), held.summary, state && [' ', h('strong', null, state)]),
    !state && approve && h('button', { onclick: () => approve(held) }, 'Approve…'));
}
