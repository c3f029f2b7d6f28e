// A bar chart of how long a job's recent runs took.

import { axisLimit, slider } from './chart.js';
import { h } from './dom.js';
import { RECENT_RUNS, describeRun, legend, markOf } from './health.js';
import { card } from './plugin.js';
import { count, dayAndTime, number, span } from './text.js';

/** @typedef {import('./health.js').Attempt} Attempt */

/** @type {[name: string, ms: number][]} */
const UNITS = [['h', 3_600_000], ['min', 60_000], ['s', 1000]];

/** @param {Attempt[]} runs */
function summary(runs) {
  const times = runs.filter((run) => markOf(run) !== 'missed').map((run) => run.took_ms).sort((a, b) => a - b);
  if (times.length === 0) return 'Every recent run was missed.';
  const middle = (times.length - 1) / 2;
  const median = (times[Math.floor(middle)] + times[Math.ceil(middle)]) / 2;
  return `${count(times.length, 'recent run')}: median ${span(median)}, longest ${span(Math.max(...times))}.`;
}

/**
 * @param {Attempt[]} runs Oldest first.
 * @param {number} now
 * @param {Attempt | null} selected
 * @param {(run: Attempt | null) => void} select
 */
export function durationsCard(runs, now, selected, select) {
  if (runs.length === 0) return card('durations', 'Durations', h('div', { class: 'vacant' }, 'The chart starts with the first run.'));
  const longest = Math.max(...runs.map((run) => run.took_ms));
  const [unit, unitMs] = UNITS.find(([, ms]) => longest > ms) ?? ['ms', 1];
  const limit = axisLimit(longest / unitMs, 1000);
  const found = runs.findIndex((run) => run.started === selected?.started);
  const index = found < 0 ? runs.length - 1 : found;
  const reading = describeRun(runs[index]);
  const ends = new Set([runs[0], runs[runs.length - 1]].map((run) => dayAndTime(run.started, now)));
  return card('durations', 'Durations',
    h('p', { class: 'calm' }, summary(runs)),
    h('figure', { class: 'curve', style: { '--slots': RECENT_RUNS, '--runs': runs.length } },
      h('div', { class: 'scale', 'aria-hidden': 'true' }, [limit, limit / 2, 0].map((tick) => h('span', null, `${number(tick)} ${unit}`))),
      h('div', { class: 'bars', ...slider('Durations of recent runs', runs, index, reading, select) },
        runs.map((run, at) => h('div', { class: at === found && 'selected', onpointerenter: () => select(run) },
          h('span', { class: `mark ${markOf(run)}`, style: { height: `${(run.took_ms / unitMs / limit) * 100}%` } })))),
      h('figcaption', null, [...ends].map((text) => h('span', null, text)))),
    h('p', { id: 'duration-reading' }, reading),
    legend());
}
