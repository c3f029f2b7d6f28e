// Finds unhandled rejections in a module, whose engine has no event for them.
//
// Most promises come from the global constructor, which is replaced here. Those of async functions
// do not, so `instrument.mjs` passes them to the hooks.

import { intercept } from './intercept.js';

const NativePromise = Promise;
const { then } = Promise.prototype;
const ASYNC_FUNCTION = Object.getPrototypeOf(async () => {});
const ASYNC_GENERATOR = Object.getPrototypeOf(async function* () {}).prototype;

/** @type {[object, string[]][]} The engine's methods that make promises of their own. */
const SOURCES = [
  [ASYNC_GENERATOR, ['next', 'return', 'throw']],
  [Array, ['fromAsync']],
  [ReadableStream.prototype, ['pipeTo', 'cancel']],
  [Object.getPrototypeOf(new WritableStream().getWriter()), ['write', 'close']],
];

/**
 * Watches every promise, and returns the hooks for instrumented code.
 * @param {import('./work.js').Background} background
 */
export function watchPromises(background) {
  /** @type {WeakSet<Function>} */
  const wrappers = new WeakSet();
  /** @type {unknown} The promise that the engine is about to treat as its own. */
  let native;

  /** @param {Promise<unknown>} promise */
  function watch(promise) {
    background.created(promise);
    native = promise;
    then.call(
      promise,
      () => background.unattended.delete(promise),
      (reason) => background.rejected(promise, reason),
    );
    return promise;
  }

  /** The subclass must not be asked to construct the watcher. @param {Promise<unknown>} promise */
  function watchSubclass(promise) {
    Object.defineProperty(promise, 'constructor', { value: undefined, configurable: true });
    watch(promise);
    Reflect.deleteProperty(promise, 'constructor');
    return promise;
  }

  /** @type {(original: Function, self: unknown, args: unknown[]) => Promise<unknown>} */
  const apply = (original, self, args) => watch(Reflect.apply(original, self, args));

  /** @param {Function} original @param {string} [name] */
  function wrap(original, name) {
    if (name) Object.defineProperty(original, 'name', { value: name });
    const wrapper = new Proxy(original, { apply });
    wrappers.add(wrapper);
    return wrapper;
  }

  /** @param {object} owner */
  function wrapMethods(owner) {
    for (const key of Reflect.ownKeys(owner)) {
      const value = Object.getOwnPropertyDescriptor(owner, key)?.value;
      const isAsync = typeof value === 'function' && Object.getPrototypeOf(value) === ASYNC_FUNCTION;
      if (isAsync && !wrappers.has(value)) Object.defineProperty(owner, key, { value: wrap(value) });
    }
    return owner;
  }

  /** Spares `await` the detour through `then`, which would reorder microtasks. @param {any} value */
  function awaited(value) {
    if (value instanceof NativePromise && value.constructor === WatchedPromise) {
      background.handled(value);
      native = value;
    }
    return value;
  }

  /** @type {PromiseConstructor} */
  const WatchedPromise = new Proxy(NativePromise, {
    construct(target, args, subclass) {
      if (subclass === WatchedPromise) return watch(Reflect.construct(target, args));
      return watchSubclass(Reflect.construct(target, args, subclass));
    },
  });
  // The engine calls `then` on a promise that has another constructor than its own.
  Object.defineProperty(NativePromise.prototype, 'constructor', {
    get() {
      if (this !== native) return WatchedPromise;
      native = undefined;
      return NativePromise;
    },
    set(value) {
      Object.defineProperty(this, 'constructor', { value, writable: true, configurable: true });
    },
  });
  for (const [owner, names] of SOURCES) {
    for (const name of names) intercept(owner, name, apply);
  }
  globalThis.Promise = WatchedPromise;
  return { watch, wrap, wrapMethods, awaited };
}
