// Spaces out background requests, so that a tab's traffic does not grow with the cluster.

const BYTES_PER_SECOND = 7000;
/** What a tab that has been quiet may download at once. */
const BURST_BYTES = 100_000;
/** What an operator has asked for delays the next refresh by no more than this. */
const MAX_DEBT_BYTES = 100_000;
const TIMEOUT_MS = 10_000;

/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => { setTimeout(resolve, ms); });

export function createRefresher() {
  /** @type {Set<() => unknown>} In the order in which they became due. */
  const due = new Set();
  let isWorking = false;
  let credit = BURST_BYTES;
  let creditedAt = performance.now();

  /** @param {number} bytes */
  function spend(bytes) {
    const now = performance.now();
    const earned = ((now - creditedAt) / 1000) * BYTES_PER_SECOND;
    credit = Math.max(-MAX_DEBT_BYTES, Math.min(BURST_BYTES, credit + earned) - bytes);
    creditedAt = now;
  }

  async function work() {
    isWorking = true;
    // The loop also reaches the loads that are added meanwhile.
    for (const load of due) {
      spend(0);
      if (credit < 0) await sleep((-credit / BYTES_PER_SECOND) * 1000);
      due.delete(load);
      await Promise.race([Promise.allSettled([load()]), sleep(TIMEOUT_MS)]);
    }
    isWorking = false;
  }

  return {
    spend,
    /**
     * Calls each function once, as soon as the traffic allows.
     * @param {(() => unknown)[]} loads
     */
    soon(...loads) {
      loads.forEach((load) => due.add(load));
      if (!isWorking) work();
    },
  };
}
