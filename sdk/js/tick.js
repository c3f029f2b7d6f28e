// What the SDK keeps for the duration of a tick.

/** @type {Map<string, import('./records.js').Checkpoint>} The checkpoints in use, by stream name. */
export const checkpoints = new Map();

/**
 * Runs one tick. The fake host needs to know where it begins and ends. Its hook is global,
 * because a TypeScript plugin runs a compiled copy of the SDK.
 * @template T
 * @param {() => T} body
 * @returns {T}
 */
export function inTick(body) {
  checkpoints.clear();
  const fake = Reflect.get(globalThis, Symbol.for('aedile.fakeHost'));
  return fake ? fake.tick(body) : body();
}

/**
 * Stores the checkpoints that have changed, and asks for another tick if records remain.
 * @template {{more: boolean}} R
 * @param {R} report
 * @returns {R}
 */
export function saveCheckpoints(report) {
  const changed = [...checkpoints.values()].filter((checkpoint) => checkpoint.needsSaving());
  for (const checkpoint of changed) checkpoint.save();
  return changed.some(({ moved, unfinished }) => moved && unfinished.size > 0) ? { ...report, more: true } : report;
}
