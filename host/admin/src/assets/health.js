// Shows the health that the host reports. The page never derives a job's health itself.

import { h } from './dom.js';
import { count, moment, number, span } from './text.js';

/** @typedef {'failing' | 'late' | 'ok' | 'new' | 'off'} State */
/** @typedef {Record<State, number>} Counts */
/** @typedef {{started: number, took_ms: number, outcome: string, succeeded: boolean, run_id?: string}} Attempt */

/**
 * Times are by the database clock.
 * @typedef {object} Health
 * @property {string} plugin
 * @property {State} state
 * @property {number | null} since
 * @property {string | null} reason
 * @property {string} schedule
 * @property {number | null} next_run
 * @property {number | null} last_success
 * @property {(Attempt & {summary: string, node: string}) | null} last_attempt
 * @property {Attempt[]} recent Oldest first.
 */

/** @typedef {{colour: string, symbol: string, headline: string, brief: string}} Verdict */

/** @type {Record<State, {colour: string, symbol: string, label: string, meaning: string}>} */
export const STATES = {
  failing: { colour: 'bad', symbol: '✕', label: 'Failing', meaning: 'Its latest attempt did not succeed.' },
  late: { colour: 'warn', symbol: '!', label: 'Late', meaning: 'A due run has not started.' },
  ok: { colour: 'good', symbol: '✓', label: 'OK', meaning: 'Its latest attempt succeeded.' },
  new: { colour: 'calm', symbol: '○', label: 'New', meaning: 'It has made no attempt yet.' },
  off: { colour: 'calm', symbol: '–', label: 'Off', meaning: 'An operator has disabled or stopped it.' },
};

/** @type {Record<string, [colour: string, word: string]>} */
export const OUTCOMES = {
  done: ['good', 'done'],
  more: ['good', 'more to do'],
  retry: ['warn', 'will retry'],
  waiting: ['calm', 'waiting'],
  reject: ['bad', 'rejected'],
  trap: ['bad', 'trapped'],
  limit: ['bad', 'limit exceeded'],
  failed: ['bad', 'failed'],
  missed: ['bad', 'missed'],
  cancelled: ['calm', 'cancelled'],
  'items-failed': ['warn', 'items failed'],
  'lease-lost': ['calm', 'lease lost'],
  'host-error': ['bad', 'host error'],
  canary: ['calm', 'canary'],
  promoted: ['good', 'promoted'],
  'canary-failed': ['bad', 'canary failed'],
};

/** Each mark has a shape as well as a colour. */
const MARKS = { succeeded: 'Succeeded', partial: 'Some items failed', failed: 'Failed', missed: 'Missed' };

/** The length of a full `recent`. */
export const RECENT_RUNS = 20;

/** @param {Health} job */
export const needsAttention = ({ state }) => state === 'failing' || state === 'late';

/**
 * Sums up all jobs.
 * @param {Counts} counts
 * @param {string | null} doubt Why an absence of failures would prove nothing.
 * @returns {Verdict}
 */
export function verdict({ failing, late, ok }, doubt) {
  /** @type {(jobs: number, state: State) => string | false} */
  const clause = (jobs, state) => jobs > 0 && `${count(jobs, 'job')} ${jobs === 1 ? 'is' : 'are'} ${state}`;
  const headline = [clause(failing, 'failing'), clause(late, 'late')].filter(Boolean).join(' and ');
  if (failing > 0) return { ...STATES.failing, headline, brief: `${number(failing)} failing` };
  if (late > 0) return { ...STATES.late, headline, brief: `${number(late)} late` };
  if (doubt) return { colour: 'warn', symbol: '?', headline: doubt, brief: '' };
  if (ok === 0) return { ...STATES.new, headline: 'No enabled job has run yet', brief: '' };
  return { ...STATES.ok, headline: 'No job is failing or late', brief: '' };
}

/** @param {{symbol: string}} state */
export const symbol = (state) => h('span', { class: 'symbol', 'data-symbol': state.symbol, 'aria-hidden': 'true' });

/** @param {State} name */
export function healthChip(name) {
  const state = STATES[name];
  return h('span', { class: `chip ${state.colour}`, title: state.meaning }, symbol(state), state.label);
}

/** @param {Attempt} run */
export function markOf({ outcome, succeeded }) {
  if (succeeded) return outcome === 'items-failed' ? 'partial' : 'succeeded';
  return outcome === 'missed' ? 'missed' : 'failed';
}

/** @param {Attempt} run */
export function describeRun(run) {
  const mark = markOf(run);
  const cause = mark === 'failed' && run.outcome !== 'failed' ? ` (${run.outcome})` : '';
  const duration = mark === 'missed' ? '' : ` in ${span(run.took_ms)}`;
  return `${moment(run.started)}: ${MARKS[mark].toLowerCase()}${cause}${duration}`;
}

/**
 * The address of a run's page. A run without an id is known by its start.
 * @param {string} plugin
 * @param {{run_id?: string | null, started: number}} run
 */
export const runLink = (plugin, run) => `#/plugins/${plugin}/runs/${run.run_id ?? run.started}`;

/**
 * A strip is one stop for the Tab key, and the arrows move within it.
 * @param {KeyboardEvent} event
 */
function moveFocus({ key, target }) {
  const mark = /** @type {Element} */ (target);
  const next = { ArrowLeft: mark.previousElementSibling, ArrowRight: mark.nextElementSibling }[key];
  if (next instanceof HTMLAnchorElement) next.focus();
}

/**
 * A link to each recent run, with the newest on the right.
 * @param {Health} job
 */
export function strip({ plugin, recent: runs }) {
  const successes = runs.filter((run) => run.succeeded).length;
  const label = runs.length === 0 ? 'No recent runs' : `${successes} of ${count(runs.length, 'recent run')} succeeded`;
  return h('div', { class: 'strip', role: 'group', 'aria-label': label, onkeydown: moveFocus },
    Array.from({ length: RECENT_RUNS - runs.length }, () => h('span', { class: 'unused' })),
    runs.map((run, at) => h('a', {
      key: `${run.started}`,
      class: `mark ${markOf(run)}`,
      href: runLink(plugin, run),
      title: describeRun(run),
      'aria-label': describeRun(run),
      'aria-current': location.hash === runLink(plugin, run) && 'page',
      tabindex: at < runs.length - 1 && -1,
    })));
}

export const legend = () => h('p', { class: 'legend', 'aria-hidden': 'true' },
  Object.entries(MARKS).map(([mark, label]) => h('span', null, h('span', { class: `mark ${mark}` }), label)));
