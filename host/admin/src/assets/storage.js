// The Storage section: reclaimed and reclaimable bytes, and the latest breakdown.

import { h } from './dom.js';
import { ago, bytes, count, moment, number } from './text.js';

/**
 * @typedef {object} Reclaimed
 * @property {number} bytes
 * @property {number} objects
 * @property {number} unknown_size_objects
 * @property {number} versioned_objects
 * @property {number} versioned_bytes
 */

/** @typedef {Reclaimed & {pending_bytes: number, pending_unknown_size_objects: number}} Totals */

/**
 * @typedef {object} Category
 * @property {number | null} bytes Null if unknown.
 * @property {number | null} objects
 * @property {boolean} complete False if the figures are lower bounds.
 * @property {number} reclaimable_bytes
 * @property {string | null} command
 * @property {string | null} note
 */

/** @typedef {{bytes: number, estimated: boolean}} Estimate */
/** @typedef {Estimate & {id: number, name: string | null}} Stream */

/**
 * @typedef {object} Usage
 * @property {number} measured_at
 * @property {boolean} complete
 * @property {string[]} problems
 * @property {string[]} notes
 * @property {number} total_bytes
 * @property {number} total_objects
 * @property {number} reclaimable_bytes
 * @property {Record<string, Category>} categories
 * @property {{trimmed: Estimate, dead: Estimate, streams: Stream[]}} live
 */

/**
 * @typedef {object} Latest
 * @property {Usage | null} usage
 * @property {boolean} refreshing
 * @property {string | null} error Why this node's last measurement failed.
 */

/** @typedef {{current_at: number | null, bytes: number, failing: boolean, stale: boolean, off: boolean}} Backup */

/**
 * @typedef {object} Props
 * @property {Totals} totals
 * @property {Latest | null} latest Null until it has loaded.
 * @property {string | null} loadError
 * @property {number} now Database time, in Unix milliseconds.
 * @property {Backup | null} archive Null if no node reports backups.
 * @property {unknown} chart
 * @property {(() => void) | null} measure Null if the node accepts no changes.
 */

const STALE_AFTER_MS = 24 * 3600 * 1000;

const LABELS = new Map([
  ['live', 'Live'],
  ['composite_parts', 'Composite parts'],
  ['awaiting_deletion', 'Awaiting deletion'],
  ['held', 'Held'],
  ['parked', 'Parked'],
  ['reserved', 'Reserved'],
  ['orphaned', 'Orphaned'],
  ['wal_and_index', 'WAL and index'],
  ['aedile', 'Aedile’s own'],
  ['foreign', 'Foreign'],
  ['noncurrent_versions', 'Noncurrent versions'],
  ['incomplete_uploads', 'Incomplete uploads'],
]);

/**
 * Formats a figure that may be a lower bound. An unknown figure is never shown as zero.
 * @param {number | null} value
 * @param {boolean} exact
 * @param {(value: number) => string} format
 */
function bounded(value, exact, format = bytes) {
  if (exact && value !== null) return format(value);
  return value ? `≥ ${format(value)}` : 'unknown';
}

/**
 * Formats the space that these removals freed in total.
 * @param {Reclaimed[]} amounts
 */
export function freed(amounts) {
  const exact = amounts.every((one) => one.unknown_size_objects === 0 || one.versioned_objects === one.objects);
  return bounded(amounts.reduce((sum, one) => sum + one.bytes, 0), exact);
}

/** @param {Estimate} size */
const estimate = (size) => `${size.estimated ? 'about ' : ''}${bytes(size.bytes)}`;

/** @param {Props} props */
function reclaimed({ totals, chart }) {
  const unknown = totals.unknown_size_objects;
  return h('article', { class: 'panel tile', id: 'reclaimed' },
    h('h3', null, 'Reclaimed'),
    h('p', { class: 'figure good' }, freed([totals])),
    h('p', { class: 'sub' },
      totals.objects === 0 ? 'Nothing has been deleted yet' : `${count(totals.objects, 'object')} removed in total`,
      unknown > 0 && `, ${number(unknown)} of unknown size`),
    totals.versioned_objects > 0 && h('p', { class: 'sub warn' },
      `${count(totals.versioned_objects, 'delete')} (${bounded(totals.versioned_bytes, unknown === 0)}) `,
      'not counted, because the bucket may keep versions'),
    chart);
}

/** @param {Props} props */
function reclaimable({ totals, latest, now }) {
  const usage = latest?.usage;
  const pending = bounded(totals.pending_bytes, totals.pending_unknown_size_objects === 0);
  return h('article', { class: 'panel tile', id: 'reclaimable' },
    h('h3', null, 'Reclaimable'),
    usage
      ? [h('p', { class: 'figure' }, bounded(usage.reclaimable_bytes, usage.complete)),
        h('p', { class: 'sub' }, `Measured ${ago(usage.measured_at, now)}`)]
      : h('p', { class: 'figure missing' }, 'Not measured'),
    h('p', { class: 'sub' }, `Marked for deletion now: ${pending}`));
}

/** @param {Pick<Props, 'archive' | 'now'>} props */
export function backup({ archive, now }) {
  const at = archive?.current_at ?? null;
  const absent = archive?.off ? 'Off' : 'None yet';
  return h('article', { class: 'panel tile', id: 'backup' },
    h('h3', null, 'Backup'),
    at === null
      ? h('p', { class: 'figure missing' }, archive ? absent : 'Not reported')
      : [h('p', { class: 'figure' }, bytes(archive?.bytes ?? 0)),
        h('p', { class: archive?.stale ? 'sub warn' : 'sub', title: moment(at) }, `Current ${ago(at, now)}`)],
    (archive?.failing || archive?.stale) === true
      && h('p', { class: 'sub warn' }, `${archive?.failing ? 'Failing' : 'Stale'}; aedile check says why`));
}

/** @param {Usage} usage */
function categories(usage) {
  const rows = Object.entries(usage.categories)
    .filter(([, category]) => category.objects !== 0 || !category.complete)
    .sort(([, a], [, b]) => (b.bytes ?? -1) - (a.bytes ?? -1));
  if (rows.length === 0) return h('p', { class: 'vacant' }, 'The store is empty.');
  /** @param {number} size */
  const share = (size) => `${((size / Math.max(1, usage.total_bytes)) * 100).toFixed(1)}%`;
  /** @type {(kind: string, size: number) => unknown} */
  const segment = (kind, size) => size > 0 && h('span', { class: kind, style: { width: share(size) } });
  return h('table', { class: 'categories' },
    h('thead', null, h('tr', null,
      h('th', null, 'Category'), h('th', { class: 'wide', colspan: 2 }, 'Share'),
      h('th', { class: 'wide' }, 'Objects'), h('th', null, 'Size'), h('th', { class: 'key' }, 'Reclaimable'))),
    h('tbody', null, rows.map(([name, { bytes: size, objects, complete, reclaimable_bytes: spare, note }]) =>
      h('tr', { key: name, title: note },
        h('th', { scope: 'row' }, LABELS.get(name) ?? name),
        h('td', { class: 'wide share' }, h('div', null, segment('kept', (size ?? 0) - spare), segment('spare', spare))),
        h('td', { class: 'wide calm' }, size ? share(size).replace(/^0\.0/, '< 0.1') : '–'),
        h('td', { class: 'wide calm' }, bounded(objects, complete, number)),
        h('td', null, bounded(size, complete)),
        h('td', { class: spare > 0 ? 'warn' : 'calm' }, spare > 0 ? bounded(spare, complete) : '–')))));
}

/** @param {Usage} usage */
function details({ categories: all, live, notes }) {
  const commands = Object.entries(all).filter(([, category]) => category.command && category.objects);
  return [
    commands.length > 0 && h('details', { key: 'commands' },
      h('summary', null, 'How to reclaim it'),
      h('dl', null, commands.map(([name, { command, note }]) => [
        h('dt', null, LABELS.get(name) ?? name),
        h('dd', null, h('code', null, command), note && h('p', { class: 'calm' }, note))]))),
    live.streams.length > 0 && h('details', { key: 'streams' },
      h('summary', null, 'Largest streams'),
      h('dl', { class: 'streams' }, live.streams.map((stream) => [
        h('dt', null, stream.name ?? `stream ${stream.id}`), h('dd', null, estimate(stream))])),
      h('p', { class: 'calm' },
        `Live data includes ${estimate(live.trimmed)} in trimmed ranges and ${estimate(live.dead)} in dead ranges.`)),
    notes.length > 0 && h('details', { key: 'notes' },
      h('summary', null, 'Notes'), notes.map((note) => h('p', { class: 'calm' }, note))),
  ];
}

/** @type {(kind: string, title: string, text: string) => unknown} */
const notice = (kind, title, text) =>
  h('p', { class: `notice ${kind}`, role: 'status', key: title }, h('strong', null, title), ' ', text);

/** @param {Props} props */
function placeholder({ latest, loadError, measure }) {
  if (!latest) return loadError === null && h('p', { class: 'vacant' }, 'Loading…');
  if (latest.refreshing) return h('p', { class: 'vacant' }, 'Listing the store. A large bucket can take several minutes.');
  return h('div', { class: 'vacant' },
    h('strong', null, 'The store has not been measured yet'),
    h('p', null, 'A measurement lists the store and shows what is live and what can be reclaimed. It deletes nothing.'),
    h('p', null, measure ? 'Choose Measure now, or run ' : 'Run ', h('code', null, 'aedile usage --save'), '.'));
}

/** @param {Props} props */
function breakdown(props) {
  const { latest, loadError, now, measure } = props;
  const usage = latest?.usage;
  return h('article', { class: 'panel tile breakdown', id: 'breakdown' },
    h('header', null,
      h('div', null,
        h('h3', null, 'In the store'),
        usage && h('p', { class: 'figure' }, bounded(usage.total_bytes, usage.complete))),
      usage && h('time', {
        class: now - usage.measured_at > STALE_AFTER_MS ? 'chip warn' : 'calm', title: moment(usage.measured_at),
      }, `Measured ${ago(usage.measured_at, now)}`),
      measure && h('button', { key: 'measure', onclick: measure, disabled: latest?.refreshing },
        latest?.refreshing ? 'Measuring…' : 'Measure now')),
    loadError !== null && notice('bad', 'Cannot load the breakdown:', loadError),
    latest?.error && notice('bad', 'The last measurement failed:', latest.error),
    usage && !usage.complete && notice('warn', 'This breakdown is incomplete:', usage.problems.join('; ')),
    usage ? [categories(usage), h('div', { class: 'folds', key: 'folds' }, details(usage))] : placeholder(props));
}

/** @param {Props} props */
export const storage = (props) =>
  h('section', { class: 'storage', key: 'storage', 'aria-labelledby': 'storage' },
    h('h2', { id: 'storage', class: 'hidden' }, 'Storage'),
    reclaimed(props), reclaimable(props), backup(props), breakdown(props));
