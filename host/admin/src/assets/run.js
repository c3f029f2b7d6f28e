// One run with its attempts: in a row of the history, and on its own page.

import { h } from './dom.js';
import { attemptsOf, isVerdict, joinAttempts } from './groups.js';
import { OUTCOMES, describeRun, runLink } from './health.js';
import { chip, fact } from './parts.js';
import { bytes, clock, count, moment, number, span } from './text.js';

/** @typedef {import('./groups.js').Entry} Entry */
/** @typedef {import('./groups.js').Run} Run */
/** @typedef {{at: number, level: string, text: string}} Line */
/** @typedef {Record<string, number>} Tally */

/**
 * @typedef {object} Context
 * @property {(entry: Entry) => Record<string, any> | undefined} detail Loads it if necessary.
 * @property {(() => void) | null} unlock Null unless the details need a token that the page lacks.
 * @property {(plugin: string) => number | null | undefined} revision The one that runs now.
 * @property {((id: string, warnings: string[]) => void) | null} retry Null if the node accepts no changes.
 */

/** The latest entries of a run that are shown. */
const MAX_ENTRIES = 20;
/** The most that the API lists. */
const MAX_LISTED = '1000';
/** A mark without an id has the database's time, and an entry has its node's. */
const CLOCK_SKEW_MS = 5000;

/**
 * @param {Entry} entry
 * @returns {[colour: string, word: string]}
 */
export function outcomeOf({ outcome, failed, failed_items: failedItems }) {
  if (['done', 'more'].includes(outcome) && failedItems > 0) return failed ? ['bad', 'all items failed'] : ['warn', 'items failed'];
  return OUTCOMES[outcome] ?? ['calm', outcome];
}

/** @param {Line} line */
export const logLine = (line) => h('li', { class: line.level }, h('time', { title: moment(line.at) }, clock(line.at)), h('span', null, line.text));

/** @param {Tally} tally */
const tallied = (tally) => Object.entries(tally).map(([word, times]) => `${number(times)} ${word}`).join(', ');

/** @type {(name: string, tally?: Tally) => unknown} */
const tallyFact = (name, tally = {}) => Object.keys(tally).length > 0 && fact(name, tallied(tally));

/** @type {(name: string, totals: Entry['totals'], field: 'done' | 'changed_rows') => unknown} */
const totalsFact = (name, totals, field) => totals && totals[field] > 0 && fact(name, `${totals.at_least ? 'at least ' : ''}${number(totals[field])}`);

/**
 * Of an older entry only the answers are known.
 * @param {{commands?: Record<string, Tally>, answers?: Tally}} detail
 */
function commands({ commands: kinds = {}, answers }) {
  const lines = Object.entries(kinds).map(([name, tally]) => `${name}: ${tallied(tally)}`);
  return lines.length > 0 ? fact('Commands', ...lines) : tallyFact('Commands', answers);
}

/**
 * @param {Entry} entry
 * @param {Record<string, any>} detail
 */
const entryFacts = (entry, detail) => h('dl', { class: 'facts' },
  detail.ticks !== undefined && fact('Ticks', number(detail.ticks)),
  detail.failed > 0 && fact('Items failed', `${number(detail.failed)} of ${number(detail.done + detail.failed)}`),
  detail.cpu_ms !== undefined && fact('CPU time', span(detail.cpu_ms)),
  detail.peak_memory !== undefined && fact('Memory', bytes(detail.peak_memory)),
  commands(detail),
  detail.changed_rows > 0 && fact('Rows changed', number(detail.changed_rows)),
  detail.sql_warnings > 0 && fact('SQL warnings', number(detail.sql_warnings)),
  tallyFact('Deletes', detail.deletions),
  detail.asked_by && fact('Requested by', detail.asked_by.join(', ')),
  detail.requests && fact('Requests', ...detail.requests.map((/** @type {string} */ id) => h('a', { href: `#/requests/${id}` }, id))),
  detail.revision !== undefined && fact('Revision', number(detail.revision)),
  fact('Module', h('code', { title: entry.digest }, entry.digest.slice(0, 12))));

/** @param {{log?: Line[], log_left_out?: number}} detail */
const log = ({ log: lines = [], log_left_out: omitted = 0 }) => (lines.length === 0
  ? h('p', { class: 'calm' }, 'No log output.')
  : h('ol', { class: 'log' }, omitted > 0 && h('li', { class: 'calm' }, `${count(omitted, 'earlier line')} omitted`), lines.map(logLine)));

/**
 * @param {Entry} entry
 * @param {Run} run
 * @param {Context} context
 */
function attempt(entry, run, context) {
  const detail = context.unlock ? undefined : context.detail(entry);
  const placeholder = context.unlock
    ? h('button', { class: 'quiet', onclick: context.unlock }, 'Unlock to see the log')
    : h('p', { class: 'calm' }, 'Loading…');
  const isLatest = entry === run.entries[0];
  return h('li', { key: entry.run },
    run.entries.length > 1 && h('p', null, !isLatest && entry.outcome === 'retry' ? chip('warn', 'failed') : chip(...outcomeOf(entry)), ' ',
      h('small', { class: 'calm' }, `${moment(entry.started)} on ${entry.node}, for ${span(entry.ended - entry.started)}`)),
    !isLatest && entry.summary && h('p', { class: 'summary' }, entry.summary),
    detail ? [entryFacts(entry, detail), log(detail)] : placeholder);
}

/**
 * A job without `attempts` goes on by itself. A request has no entry for being given up.
 * @param {Run} run
 */
const canRetry = (run) => isVerdict(run) || (run.failed && run.trigger === 'request');

/**
 * Names the button instead of the command that it stands for.
 * @param {string} summary
 */
const withButton = (summary) => summary.replace(/`aedile runs retry [\w.-]+`/, 'Retry');

/**
 * What an operator must know before a retry, as far as these details of the run's entries show it.
 * @param {Record<string, any>[]} details
 * @param {number | null | undefined} current The job's revision.
 */
function cautions(details, current) {
  const first = Math.min(...details.map((detail) => detail.revision ?? Infinity));
  return {
    changed: current && first < current
      && `The job has changed since: this run had revision ${first}. The job's SQL and settings are now those of revision ${current}.`,
    keyless: details.some((detail) => detail.has_keyless_write)
      && 'This run has written without a transaction key. The job `sql` skips the statements that have committed, but another plugin may repeat them.',
  };
}

/**
 * @param {Run} run
 * @param {Context} context
 */
export function runDetails(run, context) {
  const { run_id: id, entries } = run;
  const attempts = entries.filter((entry) => !isVerdict(entry));
  const shown = attempts.slice(0, MAX_ENTRIES);
  const { changed, keyless } = cautions(shown.map((entry) => context.detail(entry) ?? {}), context.revision(run.plugin));
  const { trigger } = entries[entries.length - 1];
  const { retry } = context;
  return h('div', { class: 'more' },
    run.summary && h('p', { class: run.failed ? 'summary bad' : 'summary' }, retry && canRetry(run) ? withButton(run.summary) : run.summary),
    changed && h('p', { class: 'notice warn' }, changed),
    id && canRetry(run) && (retry
      ? h('p', null, h('button', { onclick: () => retry(id, [keyless, changed].filter((text) => typeof text === 'string')) }, 'Retry'))
      : h('p', { class: 'calm' }, 'To retry it: ', h('code', null, `aedile runs retry ${id}`))),
    h('dl', { class: 'facts' },
      trigger && fact('Trigger', trigger),
      id && fact('Run id', h('a', { href: runLink(run.plugin, run) }, id)),
      fact('Started', moment(run.started)),
      fact('Duration', span(attempts.reduce((sum, entry) => sum + entry.ended - entry.started, 0))),
      totalsFact('Items done', run.totals, 'done'),
      totalsFact('Rows changed', run.totals, 'changed_rows'),
      fact('Attempts', number(attemptsOf(run)))),
    attempts.length > 0 && h('ol', { class: 'attempts', 'aria-label': 'Attempts, newest first' },
      shown.map((entry) => attempt(entry, run, context)),
      attempts.length > MAX_ENTRIES && h('li', { class: 'calm' }, `${number(attempts.length - MAX_ENTRIES)} earlier ones are not shown.`)));
}

/** @param {import('./tasks.js').Api} api */
export function createRunPage(api) {
  /** @type {{plugin: string, key: string, run?: Run | null, error?: string} | null} */
  let shown = null;

  /** @type {(plugin: string, more: Record<string, string>) => Promise<Run[]>} */
  const list = async (plugin, more) => joinAttempts((await api.get(`runs?${new URLSearchParams({ plugin, ...more })}`)).runs);

  /** @type {(plugin: string, key: string) => Promise<Run | null>} */
  async function find(plugin, key) {
    if (!/^\d{1,16}$/.test(key)) return (await list(plugin, { run_id: key, limit: MAX_LISTED }))[0] ?? null;
    const distance = (/** @type {Run} */ run) => Math.abs(run.started - Number(key));
    const near = (await list(plugin, { limit: '200' })).filter((run) => distance(run) <= CLOCK_SKEW_MS);
    return near.sort((one, other) => distance(one) - distance(other))[0] ?? null;
  }

  /** @param {import('./health.js').Attempt | undefined} mark */
  function absence(mark) {
    const cause = mark?.succeeded ? 'It found nothing to do, so it has' : 'It has';
    return mark ? `${describeRun(mark)}. ${cause} no entry in the history.` : 'The history has no entry for this run. Idle runs get none.';
  }

  return {
    /** @param {{plugin: string, key: string} | null} selection The key is as in `runLink`. */
    select(selection) {
      shown = selection;
    },
    async load() {
      const slot = shown;
      if (!slot) return;
      Object.assign(slot, await find(slot.plugin, slot.key).then((run) => ({ run, error: undefined }), (error) => ({ error: error.message })));
      api.show();
    },
    /**
     * @param {import('./health.js').Attempt[]} recent
     * @param {Context} context
     */
    view(recent, context) {
      if (!shown) return null;
      const { plugin, key, run, error } = shown;
      const mark = recent.find((other) => runLink(plugin, other) === runLink(plugin, { run_id: key, started: 0 }));
      return h('section', { id: 'run', key: 'run', 'aria-labelledby': 'run-title' },
        h('div', { class: 'head' }, h('h2', { id: 'run-title' }, 'Run ', run && chip(...outcomeOf(run))),
          run && error && h('span', { class: 'warn' }, `not updated: ${error}`),
          h('a', { href: `#/plugins/${plugin}` }, 'All runs of this job')),
        h('div', { class: 'panel' }, run
          ? runDetails(run, context)
          : h('p', { class: 'calm none' }, error ?? (run === null ? absence(mark) : 'Loading…'))));
    },
  };
}
