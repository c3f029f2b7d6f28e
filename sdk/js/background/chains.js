// Reports which promises get a handler, and which end a chain.

import { intercept } from './intercept.js';

/** @param {import('./callbacks.js').Current} current */
export function watchChains(current) {
  intercept(Promise.prototype, 'then', (then, promise, handlers) => {
    const next = Reflect.apply(then, promise, handlers);
    const background = current();
    background?.handled(promise);
    // `Promise.race` and the like pass both handlers, and drop the result.
    const isForwarded = typeof handlers[0] === 'function' && typeof handlers[1] === 'function';
    if (isForwarded) background?.unattended.delete(next);
    else background?.created(next);
    return next;
  });
  intercept(Promise.prototype, 'finally', (original, promise, handlers) => {
    const next = Reflect.apply(original, promise, handlers);
    current()?.created(next);
    return next;
  });
}
