// The card that changes a job's schedule. The node parses it and computes the preview.

import { confirm, toast } from './dialog.js';
import { h } from './dom.js';
import { card } from './plugin.js';
import { ZONE, span, weekdayAndMoment } from './text.js';

/** @typedef {'cron' | 'interval' | 'request'} Kind */
/** @typedef {{kind: Kind, cron: string, interval: string}} Draft */
/** @typedef {{schedule: string, next_runs: number[], notes: string[]}} Preview */

/**
 * @typedef {object} Plugin
 * @property {string} plugin
 * @property {import('./health.js').Health} health
 * @property {{revision: number | null} | null} newest
 * @property {{record: {schedule?: {cron?: string, on_demand?: boolean}}} | null} live
 */

const TYPING_PAUSE_MS = 200;
const TIMEOUT_MS = 10_000;

/** @type {[Kind, string][]} */
const KINDS = [['cron', 'Cron'], ['interval', 'Interval'], ['request', 'On request']];

const FIELDS = {
  cron: { label: 'Cron expression', hint: 'Such as 0 3 * * * (in UTC), or CRON_TZ=Europe/Berlin 0 3 * * MON-FRI' },
  interval: { label: 'Time between runs', hint: 'Such as 30s, 5m or 1h 30m' },
};

/** @type {Preview} */
const ON_REQUEST = { schedule: 'on demand', next_runs: [], notes: ['The job will run only when someone requests it.'] };

/**
 * @param {Plugin} plugin
 * @returns {Draft}
 */
function draftOf({ live, health }) {
  const { cron = '', on_demand: isOnDemand } = live?.record.schedule ?? {};
  // The record has no interval if it is the manifest's.
  const interval = health.schedule.match(/^every ([^+,]+)/)?.[1].trim() ?? '';
  if (isOnDemand) return { kind: 'request', cron, interval };
  return { kind: cron ? 'cron' : 'interval', cron, interval };
}

/** @param {Draft} draft */
const settingsOf = ({ kind, cron, interval }) =>
  ({ cron: { cron: cron.trim() }, interval: { every: interval.trim() }, request: { on_demand: true } })[kind];

/** @param {string[]} notes */
const warnings = (notes) => notes.map((note) => h('p', { class: 'notice warn' }, note));

/**
 * @param {import('./tasks.js').Api} api
 * @param {(plugin: string) => Promise<void>} reload
 */
export function createSchedule(api, reload) {
  /**
   * Each edit replaces this object, so a late answer cannot reach a newer draft.
   * @type {{draft: Draft, preview?: Preview, error?: string, isSaving?: boolean} | null}
   */
  let editor = null;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let typing;

  async function loadPreview() {
    const slot = editor;
    if (!slot || slot.preview) return;
    const { kind } = slot.draft;
    try {
      if (kind === 'request') slot.preview = ON_REQUEST;
      else if (slot.draft[kind].trim()) {
        slot.preview = await api.get(`schedule?${new URLSearchParams({ [kind]: slot.draft[kind].trim() })}`, AbortSignal.timeout(TIMEOUT_MS));
      }
      slot.error = undefined;
    } catch (error) {
      slot.error = /** @type {Error} */ (error).message;
    }
    api.show();
  }

  /** @param {Draft} draft */
  function edit(draft, delay = 0) {
    editor = { draft };
    clearTimeout(typing);
    typing = setTimeout(loadPreview, delay);
    api.show();
  }

  /** @param {Plugin} plugin */
  function open(plugin) {
    edit(draftOf(plugin));
    (document.getElementById('schedule-text') ?? document.getElementById('schedule-request'))?.focus();
  }

  function close() {
    editor = null;
    api.show();
    document.getElementById('change-schedule')?.focus();
  }

  /** @param {Plugin} plugin */
  async function save({ plugin: name, newest, health }) {
    const slot = editor;
    if (!slot || slot.isSaving) return;
    slot.isSaving = true;
    try {
      await loadPreview();
      if (!slot.preview || !(await api.authorize())) return;
      slot.error = undefined;
      const change = { settings: settingsOf(slot.draft), revision: newest?.revision ?? 0 };
      // Only a dry run knows the other effects, such as a deadline that is cleared.
      const { notes = [] } = await api.post(`plugins/${name}/set`, { ...change, dry_run: true });
      if (slot !== editor) return;
      const done = await confirm({
        title: `Change the schedule of ${name}?`,
        text: `From “${health.schedule}” to “${slot.preview.schedule}”.${slot.draft.kind === 'interval' ? ' The job may run at once.' : ''}`,
        button: 'Change schedule',
        fields: warnings(notes),
      }, (/** @type {object} */ by) => api.post(`plugins/${name}/set`, { ...change, ...by }));
      if (!done) return;
      toast(done.outcome === 'unchanged' ? 'No change was needed.' : 'The schedule is changed.');
      close();
    } catch (error) {
      slot.error = /** @type {Error} */ (error).message;
    } finally {
      slot.isSaving = false;
      reload(name);
    }
  }

  /** @param {Preview} preview */
  const times = ({ next_runs: runs, notes }) => [
    warnings(notes),
    runs.length > 0 && [
      h('h3', null, `Next runs, in ${ZONE}`),
      h('ol', { class: 'items' }, runs.map((at) => h('li', null,
        h('time', { datetime: new Date(at).toISOString() }, weekdayAndMoment(at)),
        h('small', { class: 'calm', 'aria-hidden': 'true' }, at - api.now() < 1000 ? 'now' : `in ${span(at - api.now())}`)))),
    ],
  ];

  /**
   * @param {Plugin} plugin
   * @param {NonNullable<typeof editor>} state
   */
  function form(plugin, { draft, preview, error, isSaving }) {
    const { kind } = draft;
    /** @param {Event} event */
    const onsubmit = (event) => {
      event.preventDefault();
      save(plugin);
    };
    return h('form', { key: 'form', onsubmit, onkeydown: (/** @type {KeyboardEvent} */ event) => { if (event.key === 'Escape') close(); } },
      h('div', { class: 'choice', role: 'group', 'aria-label': 'Kind of schedule' }, KINDS.map(([other, label]) =>
        h('button', { type: 'button', id: `schedule-${other}`, 'aria-pressed': `${other === kind}`, onclick: () => edit({ ...draft, kind: other }) }, label))),
      kind !== 'request' && h('label', { key: kind }, FIELDS[kind].label,
        h('input', {
          id: 'schedule-text', value: draft[kind], required: true, autocomplete: 'off', autocapitalize: 'none', spellcheck: 'false',
          'aria-invalid': `${Boolean(error) && !preview}`,
          oninput: (/** @type {{target: HTMLInputElement}} */ event) => edit({ ...draft, [kind]: event.target.value }, TYPING_PAUSE_MS),
        }),
        h('small', { class: 'calm' }, FIELDS[kind].hint)),
      h('div', { id: 'schedule-preview', 'aria-live': 'polite' }, error && h('p', { class: 'notice bad' }, error), preview && times(preview)),
      h('div', { class: 'acts' },
        h('button', { class: 'main', type: 'submit', id: 'save-schedule', 'aria-disabled': `${!preview || Boolean(isSaving)}` }, isSaving ? 'Checking…' : 'Save…'),
        h('button', { type: 'button', onclick: close }, 'Cancel')));
  }

  /**
   * @param {Plugin} plugin
   * @param {boolean} writes
   */
  function action(plugin, writes) {
    if (editor) return form(plugin, editor);
    if (!plugin.live) return h('p', { class: 'calm' }, 'It has no live revision to change. A job from a plugin directory takes its schedule from its settings file.');
    if (!writes) return h('p', { class: 'calm' }, 'This node has no admin token, so change it with ', h('code', null, `aedile plugin set ${plugin.plugin}`), '.');
    return h('button', { id: 'change-schedule', onclick: () => open(plugin) }, 'Change…');
  }

  return {
    discard() {
      editor = null;
    },
    /** @type {(plugin: Plugin, writes: boolean, facts: unknown) => unknown} */
    view: (plugin, writes, facts) => card('schedule', 'Schedule',
      h('div', { id: 'current-schedule' }, plugin.health.schedule || '–'), facts, action(plugin, writes)),
  };
}
