// Collapses repeated routine runs.

/** @typedef {{run: string, plugin: string, node: string, digest: string, routine: boolean}} Run */
/** @typedef {{key: string, runs: Run[]}} Group */

/**
 * Groups each plugin's consecutive routine runs of one module on one node. Any other run stays
 * alone. A group keeps its key as runs join it or expire from it.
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
    if (current && newer?.routine && run.routine && newer.node === run.node && newer.digest === run.digest) {
      current.runs.push(run);
    } else {
      const group = { key: `group:${newer?.run ?? run.plugin}`, runs: [run] };
      groups.push(group);
      byPlugin.set(run.plugin, group);
    }
  }
  return groups;
}
