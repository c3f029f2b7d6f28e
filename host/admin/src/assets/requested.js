// Requested runs: starting, listing, cancelling and repeating them.

import { confirm, toast } from './dialog.js';
import { h } from './dom.js';
import { ago, count, moment } from './text.js';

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
 * @property {{summary: string} | null} last_run
 */

const LIMIT = 20;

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
    throw new Error(`Cannot send the input as JSON: ${/** @type {Error} */ (error).message}`);
  }
}

/** @param {import('./tasks.js').Api} api */
export function createRequested(api) {
  /** @type {{plugin: string | null, runs: RequestedRun[], error?: string}} */
  let shown = { plugin: null, runs: [] };

  /** @param {string | null} plugin The plugin whose page is open. */
  async function load(plugin) {
    const slot = plugin === shown.plugin ? shown : { plugin, runs: [] };
    shown = slot;
    if (!plugin) return;
    const result = await api.get(`requested-runs?plugin=${plugin}&limit=${LIMIT}`)
      .then(({ requests }) => ({ runs: requests, error: undefined }), (error) => ({ error: error.message }));
    Object.assign(slot, result);
    api.show();
  }

  /**
   * @param {{title: string, text: string, button: string, reason?: boolean, fields?: object[]}} question
   * @param {(values: Record<string, string>) => Promise<RequestedRun>} request
   */
  async function change(question, request) {
    const run = await api.authorize() && await confirm(question, request);
    if (!run) return;
    toast(`Run ${run.id} is ${run.state}.`);
    await load(shown.plugin);
  }

  /** @param {RequestedRun} run */
  const cancel = (run) => change({
    title: `Cancel run ${run.id}?`,
    text: 'A tick in progress ends first, and may complete the run. Nothing is undone.',
    button: 'Cancel run',
  }, (by) => api.post(`requested-runs/${run.id}/cancel`, by));

  /** @param {RequestedRun} run */
  const repeat = (run) => change({
    title: `Repeat run ${run.id}?`,
    text: `The current version of ${run.plugin} will run ${run.input === null ? 'without an input' : 'with the same input'}.`,
    button: 'Repeat',
    reason: false,
  }, async (by) => (await api.post(`requested-runs/${run.id}/repeat`, by)).request);

  /** @param {RequestedRun} run */
  const action = (run) => (run.ended === null
    ? h('button', { onclick: () => cancel(run), disabled: run.state === 'cancelling' }, 'Cancel run')
    : h('button', { onclick: () => repeat(run) }, 'Repeat'));

  /** @param {RequestedRun} run */
  const description = (run) => h('div', null,
    h('p', null, h('code', null, run.id), ` by ${run.who}, `,
      h('time', { title: moment(run.at) }, ago(run.at, api.now())), `, ${count(run.attempts, 'attempt')}`),
    run.input !== null && h('p', { class: 'input' }, 'Input: ', h('code', null, run.input)),
    h('p', { class: 'calm' }, [run.reason, run.last_run?.summary].filter(Boolean).join('; ')));

  return {
    load,
    hasUnfinished: () => shown.runs.some((run) => run.ended === null),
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
    }, async ({ input, ...by }) => (await api.post(`plugins/${plugin}/run`, { ...by, revision, ...parseInput(input) })).request),
    /** @param {{writes: boolean}} overview */
    view: ({ writes }) => h('section', { 'aria-labelledby': 'requested' },
      h('div', { class: 'head' }, h('h2', { id: 'requested' }, 'Requested runs'),
        shown.error && h('span', { class: 'warn' }, `not updated: ${shown.error}`),
        shown.runs.length === LIMIT && h('span', { class: 'calm' }, `the first ${LIMIT}`)),
      h('ul', { class: 'panel list requested', id: 'requested-list' },
        shown.runs.length === 0 && h('li', { class: 'calm none' }, 'No requested runs.'),
        shown.runs.map((run) => h('li', { key: run.id, class: 'row' },
          h('span', { class: `chip ${COLOURS[run.state] ?? 'calm'}` }, run.state),
          description(run),
          writes && action(run))))),
  };
}
