// Turns a request's signal into a time limit for the host.
//
// No code runs while the host sends a request, so the limit must be known beforehand. It is for
// `AbortSignal.timeout`. A timer that calls `abort()` can only take effect afterwards.

import { warn } from './warn.js';

/** @typedef {{at: number, expire(): void}} Deadline */

/** The host reduces this to the tick's remaining time. */
const UNLIMITED_MS = 2 ** 32 - 1;
/** The least time that a request gets when a timer may or may not be meant for it. */
const UNCERTAIN_MS = 10_000;

/** @type {WeakMap<AbortSignal, Deadline>} */
const deadlines = new WeakMap();
/** @type {number[]} When each timer that was set since the last request is due. */
let timers = [];

/** Records the times that are given to `AbortSignal` and `setTimeout`. */
export function watchTimers() {
  const { timeout, any } = AbortSignal;
  AbortSignal.timeout = (ms) => {
    const controller = new AbortController();
    const expire = () => controller.abort(new DOMException('The operation was aborted due to timeout', 'TimeoutError'));
    timeout.call(AbortSignal, ms).addEventListener('abort', expire);
    deadlines.set(controller.signal, { at: performance.now() + Number(ms), expire });
    return controller.signal;
  };
  AbortSignal.any = (/** @type {Iterable<AbortSignal>} */ [...signals]) => {
    const combined = any.call(AbortSignal, signals);
    const [first] = signals.flatMap((signal) => deadlines.get(signal) ?? []).sort((one, other) => one.at - other.at);
    if (first) deadlines.set(combined, first);
    return combined;
  };
  globalThis.setTimeout = new Proxy(setTimeout, {
    apply(original, self, args) {
      timers.push(performance.now() + Number(args[1]));
      return Reflect.apply(original, self, args);
    },
  });
}

/** The time limit of a request that is about to be sent. */
export class TimeLimit {
  #start = performance.now();
  #signal;
  #deadline;
  /** The timers that could abort the signal. */
  #timers;

  /** @param {AbortSignal} [signal] */
  constructor(signal) {
    this.#signal = signal;
    this.#deadline = signal && deadlines.get(signal);
    this.#timers = signal && !this.#deadline ? timers.filter((due) => due > this.#start) : [];
    timers = [];
    if (this.ms <= 0) this.expire();
  }

  get ms() {
    let end = this.#deadline?.at ?? Infinity;
    if (this.#timers.length > 0) end = Math.max(this.#start + UNCERTAIN_MS, ...this.#timers);
    return Math.min(Math.ceil(end - this.#start), UNLIMITED_MS);
  }

  expire() { this.#deadline?.expire(); }

  /** Lets the timers run that became due during the request. */
  async catchUp() {
    if (!this.#timers.some((due) => due <= performance.now())) return;
    await new Promise((resolve) => setTimeout(resolve, 1));
    if (this.#signal?.aborted) warn('abort() took effect only after the request had ended; use AbortSignal.timeout');
  }
}
