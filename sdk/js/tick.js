// What the SDK keeps for the duration of a tick.

/** @typedef {import('./background/work.js').Background} Background */

/** @type {Map<string, import('./records.js').Checkpoint>} The checkpoints in use, by stream name. */
export const checkpoints = new Map();

/** @type {Set<() => Error>} For each async transaction that is open or not awaited, a function that prevents its commit. */
export const unfinishedTransactions = new Set();

/**
 * Runs one tick. `conclude` gets the result once the work that `body` has started is done. The fake
 * host needs to know where a tick begins and ends. The hooks are global, because a TypeScript
 * plugin runs a compiled copy of the SDK.
 * @template T
 * @param {() => unknown} body
 * @param {(result: any) => T} conclude
 * @returns {T | Promise<T>}
 */
export function inTick(body, conclude) {
  checkpoints.clear();
  unfinishedTransactions.clear();
  const fake = Reflect.get(globalThis, Symbol.for('aedile.fakeHost'));
  const supervise = Reflect.get(globalThis, Symbol.for('aedile.supervise'));
  /** @param {Background} [background] Absent in a module that was built without a bundler. */
  function complete(background) {
    const result = body();
    if (!(result instanceof Promise)) {
      requireFinishedTransactions();
      if (!background?.isUsed) return conclude(result);
    }
    const finished = finish(result, background);
    return (background?.interruptible(finished) ?? finished).then(conclude);
  }
  const supervised = () => (supervise ? supervise(complete) : complete());
  return fake ? fake.tick(supervised) : supervised();
}

/** @param {unknown} result @param {Background} [background] */
async function finish(result, background) {
  const report = await result;
  requireFinishedTransactions();
  await background?.finish();
  requireFinishedTransactions();
  return report;
}

function requireFinishedTransactions() {
  const [mistake] = [...unfinishedTransactions].map((abandon) => abandon());
  if (mistake) throw mistake;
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
