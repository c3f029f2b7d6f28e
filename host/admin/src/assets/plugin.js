// The cards of a plugin's page: its configuration, grants and stored state.

import { h } from './dom.js';
import { bytes, count, number } from './text.js';

/**
 * @typedef {object} Settings
 * @property {Record<string, unknown> | null} config
 * @property {string[]} grants
 * @property {string[]} destructive
 * @property {string[]} kv_prefixes
 */
/** @typedef {{ settings: Settings | null, cluster: { node: string } }} Plugin */
/** @typedef {{ plugin: string, state_version: number, keys: { key: string, bytes: number }[], more: number }} Keys */

const MAX_KEYS = 10;
/** The settings of the built-in jobs that hold SQL. */
const SQL_KEYS = ['statements', 'where'];

/** @type {(id: string, title: string, ...content: unknown[]) => unknown} */
export const card = (id, title, ...content) =>
  h('section', { class: 'panel card', id, key: id, 'aria-labelledby': `${id}-title` },
    h('h2', { id: `${id}-title` }, title), content);

/** @param {unknown[]} text */
const remark = (...text) => h('p', { class: 'calm' }, text);

/** @param {string} text */
const block = (text) => h('pre', { class: 'log' }, text);

/**
 * A statement's text and parameters, unless the value is something else.
 * @param {any} value
 * @returns {{sql: string, with?: unknown} | null}
 */
function statement(value) {
  if (typeof value === 'string') return { sql: value };
  return typeof value?.sql === 'string' ? value : null;
}

/** @param {[key: string, value: unknown]} setting */
const isSql = ([key, value]) => SQL_KEYS.includes(key) && [value].flat().every(statement);

/**
 * Each statement as it was written, or nothing for a job without SQL.
 * @param {Plugin} plugin
 */
export function sqlCard({ settings }) {
  const found = Object.entries(settings?.config ?? {}).filter(isSql);
  return found.length > 0 && card('sql', 'SQL', found.map(([key, value]) => [
    h('h3', null, key),
    [value].flat().map(statement).map((entry) => entry && [
      block(entry.sql.replace(/^\s*\n|\s+$/g, '')),
      entry.with !== undefined && remark('with ', h('code', null, JSON.stringify(entry.with))),
    ]),
  ]));
}

/** @param {Plugin} plugin */
function configuration({ settings, cluster }) {
  if (!settings) return remark('No node reports it.');
  if (settings.config === null) return remark(`See the settings file on ${cluster.node}.`);
  const others = Object.entries(settings.config).filter((setting) => !isSql(setting));
  return others.length === 0 ? remark('The defaults.') : block(JSON.stringify(Object.fromEntries(others), null, 2));
}

/** @param {Plugin} plugin */
function grants({ settings }) {
  if (!settings) return remark('No node reports them.');
  if (settings.grants.length === 0) return remark('None.');
  return h('ul', { class: 'items' },
    settings.grants.map((grant) => h('li', null, h('code', null, grant),
      settings.destructive.includes(grant) && h('small', { class: 'chip warn' }, 'destructive'))),
    settings.kv_prefixes.map((prefix) => h('li', null, h('code', null, `kv-prefix=${prefix}`))));
}

/** @param {Keys} state */
function stored({ plugin, state_version: version, keys, more }) {
  const total = keys.length + more;
  return [
    remark(`${count(total, 'key')}, state version ${version}.`),
    h('ul', { class: 'items' }, keys.slice(0, MAX_KEYS).map((entry) =>
      h('li', null, h('span', null, h('code', null, entry.key)), bytes(entry.bytes)))),
    total > MAX_KEYS && remark(`${number(total - MAX_KEYS)} more; see `, h('code', null, `aedile plugin keys list ${plugin}`)),
  ];
}

/** @param {{ plugin: Plugin, keys: Keys }} page */
export const pluginCards = ({ plugin, keys }) => h('div', { class: 'cards settings', key: 'settings' },
  card('configuration', 'Configuration', configuration(plugin)),
  card('grants', 'Grants', grants(plugin)),
  card('stored-state', 'Stored state', stored(keys)));
