// Replaces the parts of the engine's `AbortSignal` that are faulty.

export function repairSignals() {
  // The engine's requires an argument.
  AbortSignal.abort = (reason) => {
    const controller = new AbortController();
    controller.abort(reason);
    return controller.signal;
  };
  // The engine's loses the reason.
  AbortSignal.any = (signals) => {
    const controller = new AbortController();
    for (const signal of signals) {
      if (signal.aborted) return AbortSignal.abort(signal.reason);
      signal.addEventListener('abort', () => controller.abort(signal.reason));
    }
    return controller.signal;
  };
  // The engine's throws an exception that cannot be caught.
  AbortSignal.prototype.throwIfAborted = function throwIfAborted() {
    if (this.aborted) throw this.reason;
  };
}
