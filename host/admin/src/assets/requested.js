// Requested runs: starting, approving, listing, cancelling, resuming, repeating and retrying them.

import { confirm, toast } from './dialog.js';
import { h } from './dom.js';
import { approvalQuestion } from './held.js';
import { chip, fact } from './parts.js';
import { ago, count, moment, number } from './text.js';

/**
 * @typedef {object} RequestedRun
 * @property {string} id
 * @property {string} plugin
 * @property {string} who
 * @property {number} at
 * @property {string | null} input
 * @property {string} state
 * @property {number} attempts
 * @property {number | null} ended
 * @property {string | null} reason
 * @property {number} done_items
 * @property {number} failed_items
 * @property {boolean} suspended
 * @property {string | null} run_id The id that its ticks can read, once that is certain.
 * @property {number | null} scheduled_at
 * @property {boolean} retry Whether it runs a failed run again under that run's id.
 * @property {boolean} may_have_committed
 * @property {{text: string} | null} waits_for
 * @property {{summary: string} | null} last_run
 */

/** @typedef {{request: RequestedRun, notes?: string[]}} Changed */

/**
 * The requests that a page shows: one by its id, or a page of those that match.
 * @typedef {object} Selection
 * @property {string} [id]
 * @property {string} [plugin]
 * @property {string} [state]
 * @property {number} [page] Counted from 1.
 */

const PAGE_SIZE = 20;
const STATES = ['waiting', 'running', 'retrying', 'cancelling', 'succeeded', 'failed', 'cancelled'];

/** @type {Record<string, string>} */
const COLOURS = { running: 'good', succeeded: 'good', retrying: 'warn', cancelling: 'warn', failed: 'bad' };

/**
 * The input field of a request. Empty text means no input.
 * @param {string} text
 */
function parseInput(text) {
  if (!text.trim()) return {};
  try {
    return {
      input: JSON.parse(text, (_, value) => {
        if (Number.isInteger(value) && !Number.isSafeInteger(value)) throw new Error('the browser would round a number; use the command line');
        return value;
      }),
    };
  } catch (error) {
    throw new Error(`Cannot send the input as JSON: ${/** @type {Error} */ (error).message}`, { cause: error });
  }
}

/**
 * The selection in a URL fragment such as `#/requests?state=failed`; null for another page.
 * @param {string} fragment
 * @returns {Selection | null}
 */
export function parseSelection(fragment) {
  const match = fragment.match(/^#\/requests(?:\/([\w.-]+)|\?(.*))?$/);
  if (!match) return null;
  if (match[1]) return { id: match[1] };
  const query = new URLSearchParams(match[2]);
  const page = Number(query.get('page'));
  return {
    plugin: query.get('plugin') ?? '',
    state: query.get('state') ?? '',
    page: Number.isSafeInteger(page) && page > 1 ? page : 1,
  };
}

/** @param {Selection} selection */
function link({ plugin, state, page = 1 }) {
  const query = `${new URLSearchParams({ ...(plugin && { plugin }), ...(state && { state }), ...(page > 1 && { page: `${page}` }) })}`;
  return query ? `#/requests?${query}` : '#/requests';
}

/** @param {Selection} selection */
function path({ id, plugin, state, page = 1 }) {
  if (id) return `requested-runs/${id}`;
  const range = { offset: `${(page - 1) * PAGE_SIZE}`, limit: `${PAGE_SIZE}` };
  return `requested-runs?${new URLSearchParams({ ...(plugin && { plugin }), ...(state && { state }), ...range })}`;
}

/** @param {RequestedRun} run */
function result(run) {
  const partlyFailed = run.failed_items > 0 && run.done_items > 0;
  return [
    run.waits_for && `Waits for ${run.waits_for.text}`,
    run.reason,
    partlyFailed && `${number(run.failed_items)} of ${count(run.done_items + run.failed_items, 'item')} failed`,
    run.last_run?.summary,
  ].filter(Boolean).join('; ');
}

/**
 * A request's state, and the node's warnings about it.
 * @param {Changed} changed
 */
function announcement({ request: { id, state }, notes = [] }) {
  const warnings = notes.filter((note) => note !== `run ${id} is queued`);
  return [`Run ${id} is ${state}.`, ...warnings.map((note) => `Note: ${note}.`)].join(' ');
}

/** @param {RequestedRun} run */
const canRetry = (run) => Boolean(run.run_id) && ['failed', 'cancelled'].includes(run.state);

/** @param {RequestedRun} run */
const colour = (run) => (run.state === 'succeeded' && run.failed_items > 0 ? 'warn' : COLOURS[run.state] ?? 'calm');

/** @param {import('./tasks.js').Api} api */
export function createRequested(api) {
  /** @type {{selection: Selection | null, runs?: RequestedRun[], more?: boolean, error?: string}} */
  let shown = { selection: null };

  /** Reads the selected requests again. */
  async function load() {
    const slot = shown;
    const { selection } = slot;
    if (!selection) return;
    const loaded = await api.get(path(selection)).then(
      (body) => ({ runs: selection.id ? [body] : body.requests, more: body.more, error: undefined }),
      (error) => ({ error: error.message }));
    Object.assign(slot, loaded);
    api.show();
  }

  /**
   * @param {{title: string, text: string, button: string, reason?: boolean, fields?: object[]}} question
   * @param {(values: Record<string, string>) => Promise<Changed>} request
   */
  async function change(question, request) {
    const changed = await api.authorize() && await confirm(question, request);
    if (!changed) return;
    toast(announcement(changed));
    await load();
  }

  /** @param {RequestedRun} run */
  const cancel = (run) => change({
    title: `Cancel run ${run.id}?`,
    text: 'A tick in progress ends first, and may complete the run. Nothing is undone.',
    button: 'Cancel run',
  }, async (by) => ({ request: await api.post(`requested-runs/${run.id}/cancel`, by) }));

  /** @param {RequestedRun} run */
  const resume = (run) => change({
    title: `Resume run ${run.id}?`,
    text: 'A restore has suspended it. It may already have run, or been cancelled, after the last backup.',
    button: 'Resume',
    reason: false,
  }, async (by) => ({ request: await api.post(`requested-runs/${run.id}/resume`, by) }));

  /** @param {RequestedRun} run */
  const repeat = (run) => change({
    title: `Repeat run ${run.id}?`,
    text: `The current version of ${run.plugin} will run ${run.input === null ? 'without an input' : 'with the same input'}.`,
    button: 'Repeat',
    reason: false,
    fields: run.may_have_committed
      ? [h('p', { class: 'notice warn' }, 'This run may have committed. A repeat has a new run id, and can apply the same work again. Use Retry instead.')]
      : [],
  }, (by) => api.post(`requested-runs/${run.id}/repeat`, by));

  /**
   * @param {string} id The id of a run or of its request.
   * @param {string[]} warnings
   */
  const retry = (id, warnings = []) => change({
    title: `Retry run ${id}?`,
    text: 'It runs again under the same run id, so a transaction with a key is not applied twice. Work without a key may be repeated.',
    button: 'Retry',
    reason: false,
    fields: warnings.map((text) => h('p', { class: 'notice warn' }, text)),
  }, (by) => api.post(`runs/${encodeURIComponent(id)}/retry`, by));

  /** @param {RequestedRun} run */
  const action = (run) => (run.ended === null
    ? h('button', { onclick: () => cancel(run), disabled: run.state === 'cancelling' }, 'Cancel run')
    : h('button', { onclick: () => repeat(run) }, 'Repeat'));

  /** @param {RequestedRun} run */
  const description = (run) => h('div', null,
    h('p', null, h('a', { href: `#/requests/${run.id}` }, h('code', null, run.id)), ` by ${run.who}, `,
      h('time', { title: moment(run.at) }, ago(run.at, api.now())), `, ${count(run.attempts, 'attempt')}`),
    run.retry && h('p', null, 'Retry of run ', h('code', null, run.run_id)),
    run.input !== null && h('p', { class: 'input' }, 'Input: ', h('code', null, run.input)),
    h('p', { class: 'calm' }, result(run)));

  /** @param {boolean} writes */
  const list = (writes) => h('ul', { class: 'panel list requested', id: 'requested-list' },
    !shown.runs?.length && h('li', { class: 'calm none' }, shown.runs ? 'No requested runs.' : shown.error ?? 'Loading…'),
    shown.runs?.map((run) => h('li', { key: run.id, class: 'row' },
      chip(colour(run), run.state),
      description(run),
      writes && h('div', { class: 'acts' },
        run.suspended && h('button', { onclick: () => resume(run) }, 'Resume'),
        canRetry(run) && h('button', { onclick: () => retry(run.id) }, 'Retry'),
        action(run)))));

  /**
   * @param {string} title
   * @param {unknown[]} controls
   */
  const heading = (title, ...controls) => h('div', { class: 'head' }, h('h2', { id: 'requested' }, title),
    shown.runs && shown.error && h('span', { class: 'warn' }, `not updated: ${shown.error}`), controls);

  /**
   * @param {'plugin' | 'state'} field
   * @param {string} label
   * @param {string[]} values
   */
  function filter(field, label, values) {
    const current = shown.selection?.[field] ?? '';
    /** @param {{target: HTMLSelectElement}} event */
    const onchange = (event) => { location.hash = link({ ...shown.selection, [field]: event.target.value, page: 1 }); };
    // A removed plugin still has a history.
    const options = [...new Set(['', ...values, current])];
    return h('label', { class: 'filter' }, h('span', { class: 'hidden' }, label),
      h('select', { id: `filter-${field}`, onchange }, options.map((value) =>
        h('option', { key: value, value, selected: value === current }, value || `All ${label.toLowerCase()}s`))));
  }

  function pager() {
    const page = shown.selection?.page ?? 1;
    return (page > 1 || shown.more) && h('nav', { class: 'pager', 'aria-label': 'Pages of requests' },
      page > 1 && h('a', { id: 'previous-page', href: link({ ...shown.selection, page: page - 1 }) }, 'Previous'),
      h('span', { class: 'calm' }, `Page ${page}`),
      shown.more && h('a', { id: 'next-page', href: link({ ...shown.selection, page: page + 1 }) }, 'Next'));
  }

  /** @param {RequestedRun} run */
  function facts(run) {
    return h('div', { class: 'panel more', id: 'request-facts' }, h('dl', { class: 'facts' },
      fact('Job', h('a', { href: `#/plugins/${run.plugin}` }, run.plugin)),
      run.run_id && fact('Run id', run.run_id),
      fact('Requested', moment(run.at)),
      run.ended !== null && fact('Ended', moment(run.ended)),
      fact('Items done', number(run.done_items)),
      fact('Items failed', number(run.failed_items))));
  }

  return {
    load,
    retry,
    /** @param {import('./held.js').HeldRun} held */
    approve: (held) => change(approvalQuestion(held), (by) => api.post(`plugins/${held.plugin}/approve`, { ...by, value: held.value })),
    /** @param {Selection | null} selection */
    select(selection) {
      shown = { selection };
    },
    hasUnfinished: () => shown.runs?.some((run) => run.ended === null),
    /**
     * @param {string} plugin
     * @param {number} revision
     */
    start: (plugin, revision) => change({
      title: `Run ${plugin} now?`,
      text: 'The leader runs it after any earlier requests.',
      button: 'Run now',
      reason: false,
      fields: [h('label', null, 'Input as JSON ', h('small', null, 'optional; recorded, so no secrets'),
        h('textarea', { name: 'input', id: 'input', rows: 3, spellcheck: 'false' }))],
    }, ({ input, ...by }) => api.post(`plugins/${plugin}/run`, { ...by, revision, ...parseInput(input) })),
    /**
     * The section of a plugin's page.
     * @param {{writes: boolean}} overview
     */
    view: ({ writes }) => h('section', { 'aria-labelledby': 'requested' },
      heading('Requested runs', shown.more && h('a', { href: link({ ...shown.selection }) }, 'Show all')),
      list(writes)),
    /**
     * The page of all requests, or of one.
     * @param {boolean} writes
     * @param {string[]} plugins
     */
    page: (writes, plugins) => h('section', { 'aria-labelledby': 'requested' }, shown.selection?.id
      ? [heading('Requested run', h('a', { href: link({}) }, 'All requests')), list(writes), shown.runs?.map(facts)]
      : [
        heading('Requested runs', filter('plugin', 'Job', plugins), filter('state', 'State', STATES)),
        list(writes),
        pager(),
      ]),
  };
}
