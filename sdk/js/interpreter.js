// The exports of a development module, which runs the source in its configuration.
//
// Only `aedile plugin dev` builds one. See "Development builds" in the SDKs' README.

import { located } from './errors.js';

/** @typedef {{validateConfig(json: string): void, tick(): unknown}} Maintenance */

/**
 * @param {{code: string, places: string[]}} source A CommonJS bundle, and the origin of each line.
 * @param {Record<string, object>} modules
 * @returns {Maintenance}
 */
function load({ code, places }, modules) {
  /** @param {string} name */
  function provide(name) {
    if (!modules[name]) throw new Error(`cannot import ${name}; check the grants in manifest.json`);
    // A copy would not follow exports that are assigned later.
    const getters = Object.keys(modules[name]).map((key) => [key, { enumerable: true, get: () => Reflect.get(modules[name], key) }]);
    return Object.defineProperties({}, { ...Object.fromEntries(getters), __esModule: { value: true } });
  }
  // The source's line numbers continue this bundle's, so that one table locates the frames of both.
  const own = Reflect.get(globalThis, 'aedileSourceLines');
  Reflect.set(globalThis, 'aedileSourceLines', own.concat(places));
  const script = `(function (module, require) {'use strict';${'\n'.repeat(own.length)}${code}\n})\n//# sourceURL=bundle.js`;
  /** @type {{exports?: any}} */
  const loaded = {};
  (0, eval)(script)(loaded, provide);
  return loaded.exports.maintenance;
}

/**
 * @param {() => string} envelope The host's `job.config`.
 * @param {Record<string, object>} modules The interfaces and packages that the source may import.
 * @returns {Maintenance}
 */
export function interpreter(envelope, modules) {
  return {
    validateConfig(json) {
      const { source, config } = JSON.parse(json);
      if (!source) throw 'this module is only for `aedile plugin dev`; run `aedile plugin build`';
      let plugin;
      try {
        plugin = load(source, modules);
      } catch (error) {
        throw located(error);
      }
      return config === undefined ? undefined : plugin.validateConfig(config);
    },
    tick: () => load(JSON.parse(envelope()).source, modules).tick(),
  };
}
