// Collapses repeated runs.

/**
 * @typedef {object} Run
 * @property {string} run
 * @property {string} plugin
 * @property {string} node
 * @property {string} digest
 * @property {string} outcome
 * @property {string} summary
 * @property {string | null} trigger
 * @property {boolean} routine
 * @property {boolean} failed
 * @property {number} failed_items
 */

/** @typedef {{key: string, runs: Run[]}} Group */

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
