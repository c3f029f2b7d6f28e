// Collapses the attempts of a run, and repeated runs.

/**
 * An entry of the run history.
 * @typedef {object} Entry
 * @property {string} run Its name.
 * @property {string | null} run_id
 * @property {string} plugin
 * @property {string} node
 * @property {string} digest
 * @property {number} started
 * @property {number} ended
 * @property {string} outcome
 * @property {string} summary
 * @property {{done: number, failed: number, changed_rows: number, at_least: boolean} | null} totals
 * @property {string | null} trigger
 * @property {boolean} routine
 * @property {boolean} failed
 * @property {number} failed_items
 * @property {import('./storage.js').Reclaimed | null} reclaimed
 */

/** @typedef {Entry & {entries: Entry[]}} Run Its latest entry stands for it. `entries` are newest first. */

/** @typedef {{key: string, runs: Run[]}} Group */

/**
 * Whether an entry only records that its run was given up.
 * @param {Entry} entry
 */
export const isVerdict = ({ outcome }) => outcome === 'failed' || outcome === 'missed';

/**
 * The failed attempts, and the one that has not failed, if there is one.
 * @param {Run} run
 */
export function attemptsOf({ entries }) {
  const made = entries.filter((entry) => !isVerdict(entry) && entry.outcome !== 'waiting');
  return made.filter((entry, at) => entry.failed || at === 0).length;
}

/**
 * Joins the entries that share a run id.
 * @param {Entry[]} entries Newest first.
 * @returns {Run[]} Ordered by their newest entry.
 */
export function joinAttempts(entries) {
  /** @type {Map<string, Run>} */
  const runs = new Map();
  for (const entry of entries) {
    const key = entry.run_id ? `${entry.plugin}/${entry.run_id}` : entry.run;
    const run = runs.get(key) ?? { ...entry, run: key, entries: [] };
    if (run.entries.length > 0 && !entry.failed) run.failed_items += entry.failed_items;
    run.entries.push(entry);
    run.started = Math.min(run.started, entry.started);
    run.routine &&= entry.routine;
    runs.set(key, run);
  }
  return [...runs.values()];
}

/**
 * What the runs of a group have in common. Null for a run that stays alone.
 * @param {Run} run
 */
function kind(run) {
  if (run.failed) return `${run.digest} ${run.outcome}`;
  if (run.failed_items > 0) return `${run.digest} failed items`;
  return run.routine ? `${run.digest} routine` : null;
}

/**
 * Groups each plugin's consecutive runs of one kind and trigger on one node. A group keeps its key
 * as runs join it or expire from it.
 * @param {Run[]} runs Newest first.
 * @returns {Group[]} Ordered by their newest run.
 */
export function groupRuns(runs) {
  /** @type {Group[]} */
  const groups = [];
  /** @type {Map<string, Group>} */
  const byPlugin = new Map();
  for (const run of runs) {
    const current = byPlugin.get(run.plugin);
    const newer = current?.runs.at(-1);
    const hasSameOrigin = newer?.node === run.node && newer.trigger === run.trigger;
    if (current && hasSameOrigin && kind(run) !== null && kind(run) === kind(newer)) {
      current.runs.push(run);
    } else {
      const group = { key: `group:${newer?.run ?? run.plugin}`, runs: [run] };
      groups.push(group);
      byPlugin.set(run.plugin, group);
    }
  }
  return groups;
}

/**
 * The newest summary in a group, and which run it is from. Both are empty if no run has one.
 * @param {Run[]} runs Newest first.
 * @returns {{label: string, text: string}}
 */
export function groupSummary(runs) {
  const run = runs.find(({ summary }) => summary.trim() !== '');
  if (!run) return { label: '', text: '' };
  return { label: run === runs[0] ? 'latest' : 'earlier', text: run.summary };
}
