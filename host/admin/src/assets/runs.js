// The rows of the run history: one for each run, or for a series of runs that ended alike.

import { h } from './dom.js';
import { attemptsOf, groupRuns, groupSummary, joinAttempts } from './groups.js';
import { chip } from './parts.js';
import { outcomeOf, runDetails } from './run.js';
import { freed } from './storage.js';
import { ago, count, moment, number, span } from './text.js';

/** @typedef {import('./groups.js').Run} Run */

/**
 * @typedef {object} Rows
 * @property {number} now
 * @property {Set<string>} open The keys of the expanded runs and groups.
 * @property {(key: string, runs?: Run[]) => void} toggle Closing a group closes its runs.
 */

/** @typedef {import('./run.js').Context & Rows} Context */

/**
 * @typedef {object} Running
 * @property {string} plugin
 * @property {string} node
 * @property {string | null} trigger
 * @property {number} started
 * @property {number} elapsed_ms
 * @property {number} ticks
 * @property {number} done
 * @property {number} changes
 * @property {string} latest
 */

/** @param {Run | Running} run */
const origin = (run) => (run.trigger ? `${run.trigger}, ${run.node}` : run.node);

/** @type {(runs: Run[], summary: unknown, now: number) => unknown} */
function cells(runs, summary, now) {
  const [run] = runs;
  const [colour, word] = outcomeOf(run);
  /** @type {[string, string]} */
  const series = run.failed || run.failed_items > 0 ? [colour, `${runs.length} × ${word}`] : ['calm', count(runs.length, 'run')];
  const amounts = runs.flatMap(({ entries }) => entries).flatMap(({ reclaimed }) => (reclaimed?.objects ? [reclaimed] : []));
  return [
    h('time', { title: moment(run.ended) }, ago(run.ended, now)),
    h('strong', null, run.plugin),
    runs.length === 1 ? chip(colour, word) : chip(...series),
    h('span', { class: 'last' }, summary),
    h('span', { class: 'freed' }, amounts.length > 0 && `Freed: ${freed(amounts)}`),
    h('span', { class: 'next' }, runs.length === 1 && attemptsOf(run) > 1 && `${count(attemptsOf(run), 'attempt')}, `, origin(run)),
  ];
}

/** @type {(run: Run, context: Context) => unknown} */
function runRow(run, context) {
  const isOpen = context.open.has(run.run);
  return h('li', { key: run.run, class: run.failed ? 'run failed' : 'run' },
    h('button', { class: 'row', 'aria-expanded': `${isOpen}`, onclick: () => context.toggle(run.run) },
      cells([run], run.summary, context.now)),
    isOpen && runDetails(run, context));
}

/** @type {(group: import('./groups.js').Group, context: Context) => unknown} */
function groupRow({ key, runs }, context) {
  const isOpen = context.open.has(key);
  // A run that is being read stays visible when it joins a group.
  const shown = runs.filter((run) => isOpen || context.open.has(run.run));
  const { label, text } = groupSummary(runs);
  const period = `over ${span(runs[0].ended - runs[runs.length - 1].started)}`;
  const summary = runs[0].failed
    ? [text, h('span', { class: 'when' }, ` (${period})`)]
    : [h('span', { class: 'when' }, `${period}${label && `, ${label}: `}`), text];
  return h('li', { key, class: runs[0].failed ? 'run group failed' : 'run group' },
    h('button', { class: 'row', 'aria-expanded': `${isOpen}`, onclick: () => context.toggle(key, runs) }, cells(runs, summary, context.now)),
    shown.length > 0 && h('ul', { class: 'list' }, shown.map((run) => runRow(run, context))));
}

/** @param {Running} run */
export function runningRow(run) {
  const progress = [span(run.elapsed_ms), count(run.ticks, 'tick'), `${number(run.done)} done`, count(run.changes, 'change')];
  return h('li', { key: `${run.plugin}.${run.node}`, class: 'run running' },
    h('div', { class: 'row' },
      h('time', { title: moment(run.started) }, 'now'),
      h('strong', null, run.plugin),
      chip('good', 'running'),
      h('span', { class: 'last' }, h('span', { class: 'when' }, progress.join(', ')), ' ', run.latest),
      h('span', { class: 'freed' }),
      h('span', { class: 'next' }, origin(run))));
}

/**
 * @param {import('./groups.js').Entry[]} entries Newest first.
 * @param {number} limit The most rows.
 * @param {Context} context
 */
export const runRows = (entries, limit, context) => groupRuns(joinAttempts(entries)).slice(0, limit)
  .map((group) => (group.runs.length === 1 ? runRow(group.runs[0], context) : groupRow(group, context)));
