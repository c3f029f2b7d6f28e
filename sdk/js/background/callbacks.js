// Reports timers, microtasks and event listeners to the tick that has set them up.

import { intercept } from './intercept.js';

/** @typedef {import('./work.js').Background} Background */
/** @typedef {() => Background | undefined} Current The running tick's work, if there is one. */

/** @param {Current} current */
export function watchCallbacks(current) {
  watchTimer('setTimeout', current);
  watchTimer('setInterval', current);
  for (const name of ['clearTimeout', 'clearInterval']) {
    intercept(globalThis, name, (clear, self, args) => {
      current()?.timers.delete(args[0]);
      return Reflect.apply(clear, self, args);
    });
  }
  intercept(globalThis, 'queueMicrotask', (queue, _self, [callback]) => {
    const background = current();
    if (!background || typeof callback !== 'function') return queue(callback);
    background.isUsed = true;
    return queue(() => background.call(callback));
  });
  watchListeners(current);
}

/** @param {'setTimeout' | 'setInterval'} name @param {Current} current */
function watchTimer(name, current) {
  const repeats = name === 'setInterval';
  intercept(globalThis, name, (start, _self, [callback, delay = 0, ...args]) => {
    const background = current();
    if (!background || typeof callback !== 'function') return start(callback, delay, ...args);
    const handle = start(() => {
      if (!repeats) background.timers.delete(handle);
      background.call(() => callback(...args));
    }, delay);
    background.isUsed = true;
    background.timers.set(handle, { due: performance.now() + (Number(delay) || 0), repeats });
    return handle;
  });
}

/** @param {Current} current */
function watchListeners(current) {
  /** @type {WeakMap<object, (event: Event) => void>} */
  const guards = new WeakMap();
  /** @param {any} listener */
  function guarded(listener) {
    /** @this {unknown} @param {Event} event */
    function guard(event) {
      const notify = () => (typeof listener === 'function' ? listener.call(this, event) : listener.handleEvent(event));
      const background = current();
      return background ? background.call(notify) : notify();
    }
    if (current() && Object(listener) === listener && !guards.has(listener)) guards.set(listener, guard);
    return guards.get(listener) ?? listener;
  }
  for (const name of ['addEventListener', 'removeEventListener']) {
    intercept(EventTarget.prototype, name, (original, target, [type, listener, ...options]) => {
      return original.call(target, type, guarded(listener), ...options);
    });
  }
}
