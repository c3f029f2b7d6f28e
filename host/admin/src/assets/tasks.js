// State and requests of the Operations page.

import { confirm, toast } from './dialog.js';
import { h } from './dom.js';
import { count, number } from './text.js';

/** @typedef {{kind: string, id: number, who: string, why: string, until: number | null}} Hold */
/** @typedef {{id: number, tries: number, reason: string}} Parked */
/** @typedef {{id: number, reason: string}} Item */

/**
 * @typedef {object} Plan
 * @property {Record<string, number>} totals
 * @property {(Item & {plugin: string})[]} deletes
 * @property {{plugin: string, command: string, detail: string}[]} commands
 * @property {Item[]} held
 * @property {Item[]} parked
 * @property {Item[]} conflicts
 * @property {Item[]} refused
 * @property {{left: number, held: string | null, orphans: Item[]} | null} [orphans]
 * @property {{plugin: string, failure: string | null}[]} plugins
 * @property {{text: string}[]} problems
 * @property {string | null} store_suspect
 */

/** @typedef {{answer: string, history: {steps: {index: number, what: string}[]}}} Explanation */

/**
 * @typedef {object} Deleted
 * @property {string} name
 * @property {number | null} deleted_after
 * @property {number} records
 * @property {number} recoverable
 * @property {boolean} complete
 * @property {string | null} restored_as
 * @property {{stream: number}[]} partitions
 */

/**
 * @typedef {object} Review The dry run of a deploy.
 * @property {string} plugin
 * @property {number} [follows]
 * @property {number} [waiting_runs]
 * @property {string[]} [needs_approval]
 * @property {{version: string, grants: string[]}} record
 * @property {Plan} [first_tick]
 * @property {{summary: string}} [preflight]
 * @property {string[]} [notes]
 * @property {object} request
 */

/**
 * @template T
 * @typedef {{busy?: boolean, error?: string, value?: T}} Slot The state of one request.
 */

/**
 * @typedef {object} Slots
 * @property {Slot<{holds: Hold[]}>} holds
 * @property {Slot<{parked: Parked[], requests: object[]}>} parked
 * @property {Slot<Plan>} plan
 * @property {Slot<Explanation>} explanation
 * @property {Slot<{streams: Deleted[], more: number, warnings: string[]}>} deleted
 * @property {Slot<Review>} review
 */

/**
 * @typedef {object} Api
 * @property {(path: string, signal?: AbortSignal) => Promise<any>} get
 * @property {(path: string, body: object) => Promise<any>} post
 * @property {() => Promise<boolean>} authorize Asks for the token if there is none.
 * @property {() => number} now The database's time.
 * @property {() => void} show Redraws the page.
 */

/** @typedef {Record<string, string>} Values A dialog's fields. */

const HOUR = 3_600_000;

/**
 * A choice of durations in milliseconds. The first has no end.
 * @param {string} endless
 */
function duration(endless) {
  const choices = [['', endless], [HOUR, '1 hour'], [24 * HOUR, '1 day'], [7 * 24 * HOUR, '7 days']];
  return h('label', null, 'Duration',
    h('select', { name: 'ms', id: 'duration' }, choices.map(([value, text]) => h('option', { value }, text))));
}

/**
 * @param {Blob} file
 * @returns {Promise<string>}
 */
function base64(file) {
  return new Promise((resolve, reject) => {
    const reader = new FileReader();
    reader.onload = () => resolve(String(reader.result).replace(/^.*?,/, ''));
    reader.onerror = () => reject(reader.error);
    reader.readAsDataURL(file);
  });
}

/** @param {FormData} form */
async function deployRequest(form) {
  const config = String(form.get('config')).trim();
  const signature = await /** @type {File} */ (form.get('signature')).text();
  const instance = String(form.get('instance')).trim();
  const settings = {};
  try {
    if (config) Object.assign(settings, { config: JSON.parse(config) });
  } catch (error) {
    throw new Error(`the configuration is not valid JSON: ${/** @type {Error} */ (error).message}`, { cause: error });
  }
  return {
    module: await base64(/** @type {File} */ (form.get('module'))),
    grants: String(form.get('grants')).split(/[\s,]+/),
    settings,
    ...(signature && { signature }),
    ...(instance && { instance }),
  };
}

/** @param {Api} api */
export function createTasks(api) {
  /** @type {Slots} */
  const slots = { holds: {}, parked: {}, plan: {}, explanation: {}, deleted: {}, review: {} };

  /**
   * Stores a request's result, unless a later request has replaced it.
   * @param {keyof Slots} name
   * @param {Slot<any>} pending What to show meanwhile.
   * @param {() => Promise<any>} request
   */
  async function fill(name, pending, request) {
    slots[name] = pending;
    api.show();
    const result = await request().then((value) => ({ value }), (error) => ({ error: error.message }));
    if (slots[name] === pending) slots[name] = result;
    api.show();
  }

  /**
   * Runs a task that needs the token but changes nothing.
   * @param {keyof Slots} name
   * @param {() => Promise<any>} request
   */
  async function query(name, request) {
    if (await api.authorize()) await fill(name, { busy: true }, request);
  }

  function load() {
    for (const name of /** @type {const} */ (['holds', 'parked'])) fill(name, { ...slots[name] }, () => api.get(name));
  }

  /**
   * Makes a change after a confirmation. Resolves to whether it was made.
   * @param {{title: string, text: string, button: string, name?: boolean, reason?: boolean, fields?: object[]}} question
   * @param {(values: Values) => Promise<{notes: string[]}>} request
   */
  async function change(question, request) {
    const done = await api.authorize() && await confirm(question, request);
    if (!done) return false;
    toast([`${question.button}: done.`, ...done.notes].join(' '));
    load();
    return true;
  }

  const listDeleted = () => query('deleted', () => api.post('undelete/list', {}));

  return {
    slots,
    load,
    listDeleted,
    /** @param {string[]} enable */
    plan: (enable) => query('plan', () => api.post('plan', { enable })),
    /** @param {string} object */
    explain: (object) => query('explanation', () => api.post(`objects/${encodeURIComponent(object)}/explain`, {})),
    freeze: () => change({
      title: 'Freeze all maintenance?',
      text: 'No Aedile node will run a job, including backups, until the freeze ends.',
      button: 'Freeze',
      fields: [duration('Until unfrozen')],
    }, ({ ms, ...by }) => api.post('lease/freeze', { ...by, ...(ms && { for_ms: Number(ms) }) })),
    unfreeze: () => change({
      title: 'Resume maintenance?',
      text: 'A node will take the lease and continue deleting.',
      button: 'Unfreeze',
    }, (by) => api.post('lease/unfreeze', by)),
    hold: () => change({
      title: 'Place a hold',
      text: 'No Aedile node deletes a held object, or the data of a held stream.',
      button: 'Hold',
      fields: [
        h('label', null, 'Target ', h('small', null, '46, stream:7 or /orders'), h('input', { name: 'target', required: true, id: 'target' })),
        duration('Until released'),
      ],
    }, ({ target, ms, ...by }) =>
      api.post(`holds/${encodeURIComponent(target.trim())}/add`, { ...by, until: ms ? Math.round(api.now()) + Number(ms) : null })),
    /** @param {Hold} hold */
    release: ({ kind, id }) => change({
      title: `Release the hold on ${kind} ${id}?`,
      text: 'Data that only this hold protects may be deleted within seconds.',
      button: 'Release',
      name: false,
      reason: false,
    }, () => api.post(`holds/${kind}:${id}/remove`, {})),
    /** @param {number} [id] All parked objects by default. */
    retry: (id) => change({
      title: id === undefined ? 'Retry all parked objects?' : `Retry object ${id}?`,
      text: 'The leader will try the deletion again, with all its safety checks.',
      button: 'Retry',
      reason: false,
    }, (by) => api.post('parked/retry', { ...by, ...(id === undefined ? { all: true } : { objects: [id] }) })),
    /** @param {Deleted} stream */
    async undelete(stream) {
      const missing = stream.records - stream.recoverable;
      const lost = missing > 0 ? count(missing, 'record') : 'any later records';
      const restored = await change({
        title: `Restore ${stream.name}?`,
        text: `${number(stream.recoverable)} of ${count(stream.records, 'record')} will be copied to a new stream.`,
        button: 'Restore',
        name: false,
        reason: false,
        fields: [
          h('label', null, 'Restore as', h('input', { name: 'as', value: stream.name, required: true, id: 'as' })),
          ...(stream.complete ? [] : [h('label', { class: 'check' },
            h('input', { type: 'checkbox', name: 'loss', required: true }), `Accept the loss of ${lost}`)]),
        ],
      }, async ({ as, loss }) => {
        const name = `stream:${stream.partitions[0].stream}`;
        const report = await api.post('undelete', { name, as: as.trim(), accept_loss: Boolean(loss), write: true });
        return { notes: report.warnings };
      });
      if (restored) await listDeleted();
    },
    /** @param {FormData} form */
    review: (form) => query('review', async () => {
      const request = await deployRequest(form);
      return { ...await api.post('deploy', { ...request, dry_run: true }), request };
    }),
    discardReview() {
      slots.review = {};
      api.show();
    },
    /** @param {Review} review */
    async deploy({ plugin, record, follows, request }) {
      const deployed = await change({
        title: `Deploy ${plugin} ${record.version}?`,
        text: `It will run on the leader with ${record.grants.length > 0 ? `these grants: ${record.grants.join(', ')}` : 'no grants'}.`,
        button: 'Deploy',
      }, async (by) => {
        await api.post('deploy', { ...request, ...by, revision: follows });
        return { notes: [] };
      });
      if (!deployed) return;
      slots.review = {};
      location.hash = `#/plugins/${plugin}`;
    },
  };
}

/** @typedef {ReturnType<typeof createTasks>} Tasks */
