// The Operations page: freeze, holds, parked objects, plan, explain, undelete and deploy.

import { h } from './dom.js';
import { bytes, count, moment, number } from './text.js';

/** @typedef {import('./tasks.js').Tasks} Tasks */
/** @typedef {{tasks: Tasks, writes: boolean, frozen: string | null, standalone: boolean}} Props */

const MAX_ROWS = 20;

/**
 * @param {string} id
 * @param {string} title
 * @param {string} text
 * @param {...unknown} content
 */
const card = (id, title, text, ...content) =>
  h('section', { class: 'panel card', id, key: id, 'aria-labelledby': `${id}-title` },
    h('h2', { id: `${id}-title` }, title), h('p', { class: 'calm' }, text), content);

/**
 * @param {string} text
 * @param {() => unknown} action
 */
const button = (text, action) => h('button', { type: 'button', onclick: () => action() }, text);

/** @param {string} text */
const warning = (text) => h('p', { class: 'notice warn' }, text);

/**
 * @param {(values: FormData) => unknown} submit
 * @param {object} props
 * @param {...unknown} fields
 */
const form = (submit, props, ...fields) => h('form', {
  ...props,
  /** @param {SubmitEvent} event */
  onsubmit(event) {
    event.preventDefault();
    submit(new FormData(/** @type {HTMLFormElement} */ (event.target)));
  },
}, fields);

/**
 * @template T
 * @param {import('./tasks.js').Slot<T>} slot
 * @param {(value: T) => unknown} view
 */
const result = ({ busy, error, value }, view) => h('div', { class: 'result', 'aria-live': 'polite' },
  busy && h('p', { class: 'calm' }, 'Working…'),
  error !== undefined && h('p', { class: 'notice bad' }, error),
  value !== undefined && view(value));

/**
 * The first rows of a list, each with a title, a text and perhaps a button.
 * @param {unknown[][]} items
 * @param {string} empty
 * @param {string} command Lists all of them.
 */
function rows(items, empty, command) {
  if (items.length === 0) return empty && h('p', null, empty);
  return h('ul', { class: 'items' },
    items.slice(0, MAX_ROWS).map(([title, text, action]) =>
      h('li', null, h('strong', null, title), h('span', null, text), action)),
    items.length > MAX_ROWS && h('li', { class: 'calm' },
      h('span', null, `${number(items.length - MAX_ROWS)} more; see `, h('code', null, command))));
}

/**
 * @param {import('./tasks.js').Plan} plan
 * @param {boolean} standalone
 */
function planned(plan, standalone) {
  const { totals, orphans } = plan;
  const kept = totals.waiting + totals.held + totals.parked + totals.conflicts + totals.refused + (orphans?.left ?? 0);
  const problems = [
    plan.store_suspect,
    orphans?.held,
    ...plan.problems.map(({ text }) => text),
    ...plan.plugins.map(({ plugin, failure }) => failure && `${plugin}: ${failure}`),
  ];
  const showsObjects = !standalone || totals.deletes + totals.expires + kept > 0;
  return [
    !showsObjects && h('p', null, `Would send ${count(totals.commands, 'metadata command')}.`),
    showsObjects && h('p', null, `Would delete ${count(totals.deletes, 'object')} (${bytes(totals.bytes)}), expire ${count(totals.expires, 'reservation')} `,
      `and send ${count(totals.commands, 'other command')}. Would keep ${count(kept, 'object')} for now.`),
    problems.map((text) => text && warning(text)),
    rows([
      ...plan.commands.map(({ plugin, command, detail }) => [command, `${plugin}: ${detail}`]),
      ...plan.deletes.map(({ id, plugin, reason }) => [`Delete ${id}`, `${plugin}: ${reason}`]),
      ...[plan.conflicts, plan.parked, plan.refused, plan.held, orphans?.orphans ?? []].flat().map(({ id, reason }) => [`Keep ${id}`, reason]),
    ], '', 'aedile plan'),
  ];
}

/** @param {Props} props */
const freeze = ({ tasks, writes, frozen }) =>
  card('freeze', 'Freeze', 'Stops maintenance on all Aedile nodes.',
    h('p', { class: frozen && 'bad' }, frozen ? `Frozen by ${frozen}.` : 'Maintenance is not frozen.'),
    writes && (frozen ? button('Unfreeze…', tasks.unfreeze) : button('Freeze…', tasks.freeze)));

/** @param {Props} props */
const holds = ({ tasks, writes }) =>
  card('holds', 'Holds', 'A hold protects an object or a stream from deletion.',
    result(tasks.slots.holds, (found) => rows(found.holds.map((hold) => [
      `${hold.kind} ${hold.id}`,
      [hold.who, hold.why, hold.until && `until ${moment(hold.until)}`].filter(Boolean).join(', '),
      writes && button('Release…', () => tasks.release(hold)),
    ]), 'No holds.', 'aedile hold list')),
    writes && button('Place a hold…', tasks.hold));

/** @param {Props} props */
const parked = ({ tasks, writes }) =>
  card('parked', 'Parked objects', 'These deletions wait for an operator.',
    result(tasks.slots.parked, (found) => [
      rows(found.parked.map(({ id, reason }) => [`object ${id}`, reason, writes && button('Retry…', () => tasks.retry(id))]),
        'Nothing is parked.', 'aedile parked list'),
      found.requests.length > 0 && h('p', { class: 'calm' }, `${count(found.requests.length, 'request')} queued for the leader.`),
      writes && found.parked.length > 1 && button('Retry all…', tasks.retry),
    ]));

/** @param {Props} props */
const explain = ({ tasks }) =>
  card('explain', 'Explain', 'Traces an object through the log.',
    form((values) => tasks.explain(String(values.get('object')).trim()), { class: 'inline' },
      h('input', { name: 'object', required: true, pattern: '.*\\S.*', placeholder: 'Object ID or key', 'aria-label': 'Object ID or key' }),
      h('button', null, 'Explain')),
    result(tasks.slots.explanation, ({ answer, history }) => [
      h('p', null, answer),
      rows(history.steps.map(({ index, what }) => [`Row ${index}`, what]).reverse(), '', 'aedile explain'),
    ]));

/** @param {Props} props */
const plan = ({ tasks, standalone }) =>
  card('plan', 'Plan', 'Shows what a pass would do now, and changes nothing.',
    form((values) => tasks.plan(values.getAll('enable').map(String)), { class: 'inline' },
      h('button', { disabled: tasks.slots.plan.busy }, 'Plan a pass'),
      !standalone && h('label', { class: 'check' }, h('input', { type: 'checkbox', name: 'enable', value: 'orphans' }), 'Include orphans')),
    result(tasks.slots.plan, (found) => planned(found, standalone)));

/** @param {Props} props */
const undelete = ({ tasks }) =>
  card('undelete', 'Undelete', 'Restores a deleted stream from the backups and the data that is left.',
    button('List deleted streams', tasks.listDeleted),
    result(tasks.slots.deleted, ({ streams, more, warnings }) => [
      warnings.map(warning),
      rows(streams.map((stream) => [
        stream.name,
        [
          stream.deleted_after && `deleted after ${moment(stream.deleted_after)}`,
          `${number(stream.recoverable)} of ${count(stream.records, 'record')} recoverable`,
          stream.restored_as && `restored as ${stream.restored_as}`,
        ].filter(Boolean).join(', '),
        !stream.restored_as && button('Restore…', () => tasks.undelete(stream)),
      ]), 'No deleted streams are in the backups.', 'aedile undelete'),
      more > 0 && h('p', { class: 'calm' }, `${count(more, 'earlier deletion')} not shown; see `, h('code', null, 'aedile undelete')),
    ]));

/** @param {Props} props */
const deploy = ({ tasks, standalone }) =>
  card('deploy', 'Deploy', 'Reviews a module with a dry run, then deploys or upgrades it on all nodes.',
    // An edit discards the review, so that only the reviewed request can be deployed.
    form(tasks.review, { class: 'fields', oninput: tasks.discardReview },
      h('label', null, 'Module', h('input', { type: 'file', name: 'module', accept: '.wasm', required: true })),
      h('label', null, 'Signature (optional)', h('input', { type: 'file', name: 'signature' })),
      h('label', null, 'Instance (optional)', h('input', { name: 'instance', placeholder: 'eu' })),
      h('label', null, 'Grants', h('input', { name: 'grants', placeholder: 'commands.put-kv' })),
      h('label', null, 'Configuration as JSON (optional)', h('textarea', { name: 'config', rows: 2, spellcheck: 'false' })),
      h('button', { disabled: tasks.slots.review.busy }, 'Review')),
    result(tasks.slots.review, (review) => [
      h('p', null, h('strong', null, `${review.plugin} ${review.record.version}`), ` with grants: ${review.record.grants.join(', ') || 'none'}`),
      review.waiting_runs ? warning(`This module will serve ${count(review.waiting_runs, 'waiting requested run')}.`) : null,
      review.notes?.map(warning),
      review.preflight?.summary ? h('p', null, `Preflight: ${review.preflight.summary}`) : null,
      review.first_tick && [h('h3', null, 'First tick'), planned(review.first_tick, standalone)],
      review.needs_approval?.length
        ? warning(`The module also needs ${review.needs_approval.join(', ')}. If you trust it, add these grants and review it again.`)
        : h('button', { class: 'main', onclick: () => tasks.deploy(review) }, 'Deploy…'),
    ]));

/** @param {Props} props */
export function operations(props) {
  const all = props.writes ? [freeze, holds, parked, explain, plan, undelete, deploy] : [freeze, holds, parked];
  const cards = props.standalone ? all.filter((view) => [freeze, plan, deploy].includes(view)) : all;
  return [
    !props.writes && warning('This node has no admin token, so it accepts no changes. Set --admin-token-file to act here.'),
    h('div', { class: 'cards', key: 'cards' }, cards.map((view) => view(props))),
  ];
}
