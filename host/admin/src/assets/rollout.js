// A plugin's live version beside its candidate, and the actions that decide between them.

import { h } from './dom.js';
import { ago, count, moment, number } from './text.js';

/**
 * @typedef {object} Settings
 * @property {string} version
 * @property {{ digest?: string }} module
 * @property {string} who
 * @property {string} why
 * @property {number} at_ms
 * @property {boolean} enabled
 */
/** @typedef {{ revision: number, record: Settings }} Version */
/** @typedef {{ done: number, of: number, differing: number, last: string | null, awaits_promotion: string | null }} Canary */
/** @typedef {{ key: string, before: unknown, after: unknown }} Difference */
/** @typedef {Version & { canary: Canary | null, obstacle: string | null, differences: Difference[] }} Candidate */
/** @typedef {(action: 'promote' | 'withdraw', revision: number) => void} Decide */

/** @param {string} key */
const isAboutModule = (key) => key === 'version' || key.startsWith('module.');

/** @param {Version} version */
function identity({ revision, record }) {
  const digest = record.module.digest;
  return [
    h('p', { class: 'version' }, record.version || 'built in'),
    h('p', { class: 'calm' }, revision > 0 ? `revision ${revision}` : "each node's configuration",
      digest && [', ', h('code', { title: digest }, digest.slice(0, 12))]),
  ];
}

/** @param {Candidate} candidate */
function progress({ canary, record }) {
  if (!canary) return h('p', null, 'It becomes live as soon as it has its grants.');
  const runs = `${number(canary.done)} of ${count(canary.of, 'dry run')}`;
  return [
    h('progress', { max: canary.of, value: canary.done, 'aria-label': 'Dry runs of the canary' }),
    h('p', { id: 'canary-progress' }, record.enabled ? `${runs}, ${number(canary.differing)} with a different result` : 'Paused while the job is disabled.'),
    canary.last && h('p', { class: 'warn' }, `Last difference: ${canary.last}`),
    canary.awaits_promotion && h('p', { class: 'warn', id: 'awaits-promotion' }, `It waits for you to promote it, because ${canary.awaits_promotion}`),
  ];
}

/** @param {unknown} value */
const cell = (value) => h('td', null, value === null ? '–' : h('code', null, JSON.stringify(value)));

/** @param {Difference[]} differences */
function settings(differences) {
  const rows = differences.filter(({ key }) => !isAboutModule(key));
  if (rows.length === 0) return h('p', { class: 'calm' }, 'Both have the same settings.');
  return h('table', { id: 'differences' },
    h('thead', null, h('tr', null, ['Setting', 'Live', 'Candidate'].map((name) => h('th', { scope: 'col' }, name)))),
    h('tbody', null, rows.map(({ key, before, after }) =>
      h('tr', { key }, h('th', { scope: 'row' }, key), cell(before), cell(after)))));
}

/**
 * @param {{ live: Version | null, candidate: Candidate | null }} plugin
 * @param {number} now The database's time.
 * @param {Decide | null} decide Null if the node accepts no changes.
 */
export function rolloutCard({ live, candidate }, now, decide) {
  if (!candidate) return null;
  const { record, revision } = candidate;
  return h('section', { class: 'panel card rollout', id: 'rollout', key: 'rollout', 'aria-labelledby': 'rollout-title' },
    h('h2', { id: 'rollout-title' }, 'Rollout'),
    h('div', { class: 'sides' },
      h('div', { id: 'live-version' }, h('h3', null, 'Live'), live ? identity(live) : h('p', { class: 'calm' }, 'None.')),
      h('div', { id: 'candidate' }, h('h3', null, candidate.canary ? 'Canary' : 'Waiting for approval'), identity(candidate),
        h('p', { class: 'calm' }, h('time', { title: moment(record.at_ms) }, ago(record.at_ms, now)), ` by ${record.who}`,
          record.why && h('em', null, ` ${record.why}`)),
        progress(candidate),
        candidate.obstacle && h('p', { class: 'warn' }, candidate.obstacle))),
    live && settings(candidate.differences),
    decide && h('div', { class: 'acts' },
      candidate.canary && h('button', { id: 'promote', onclick: () => decide('promote', revision) }, 'Promote…'),
      live && h('button', { id: 'withdraw', onclick: () => decide('withdraw', revision) }, 'Withdraw…')));
}

/**
 * Marks a plugin whose leader runs a canary.
 * @param {{ state: string, version: string, done?: number, of?: number, awaits_promotion?: string } | null} wanted
 */
export const canaryNote = (wanted) => wanted?.state === 'canary'
  && h('span', { class: 'chip warn canary' }, `canary ${wanted.version}: ${number(wanted.done ?? 0)} of ${number(wanted.of ?? 0)}`,
    wanted.awaits_promotion && ', needs promotion');
