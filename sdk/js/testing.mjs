// A fake host for a plugin's tests. Load it first: `node --import ./vendor/aedile-plugin/testing.mjs --test`.

import { register } from 'node:module';

import { install } from './fetch.js';

register('./testing-loader.mjs', import.meta.url);

/** @typedef {{key: string, value: Uint8Array}} Entry */
/** @typedef {Record<string, Record<string, (...args: any[]) => unknown>>} Interfaces */

/** @type {FakeHost | undefined} */
let current;

/** Serves the host functions until the next one is created. */
export class FakeHost {
  /** @type {Map<string, string>} The key-value map. */
  kv = new Map();
  /** @type {Record<string, number>} The counters and gauges. */
  metrics = {};
  /** @type {string[]} The lines that were logged. */
  log = [];
  /** The number of commands that were sent. */
  commands = 0;
  /** @type {string | undefined} The run's input, as JSON text. */
  input;

  /** @param {string} name The plugin's name. @param {object} [config] */
  constructor(name, config = {}) {
    /** @type {(prefix: string, after: string | undefined, limit: number) => string[]} */
    const kvKeys = (prefix, after, limit) =>
      [...this.kv.keys()].sort().filter((key) => key.startsWith(prefix) && key > (after ?? '')).slice(0, limit);
    const kvGet = (/** @type {string} */ key) => (this.kv.has(key) ? new TextEncoder().encode(this.kv.get(key)) : undefined);
    const applied = (/** @type {unknown} */ changed) => {
      this.commands += 1;
      return { tag: changed ? 'applied' : 'redundant' };
    };
    const put = (/** @type {Entry} */ { key, value }) => this.kv.set(key, new TextDecoder().decode(value));
    /** @type {Interfaces} The host functions by interface. Add those that your plugin needs. */
    this.functions = {
      job: {
        plugin: () => name,
        config: () => JSON.stringify(config),
        node: () => 'test',
        epoch: () => 1n,
        now: () => 1_800_000_000_000n,
        seed: () => 1n,
        shouldStop: () => false,
        cpuLeftMs: () => 5000n,
        wallLeftMs: () => 60_000n,
      },
      run: { input: () => this.input },
      logging: { log: (level, message) => this.log.push(`${level}: ${message}`) },
      metrics: {
        gauge: (metric, value) => (this.metrics[metric] = value),
        count: (metric, by) => (this.metrics[metric] = (this.metrics[metric] ?? 0) + Number(by)),
      },
      state: {
        kvGet,
        kvKeys,
        kvScan: (prefix, after, limit) => kvKeys(prefix, after, limit).map((key) => ({ key, value: kvGet(key) })),
      },
      commands: {
        putKv: (entries) => entries.map(put).map(applied),
        putKvIfAbsent: (entries) => entries.map((/** @type {Entry} */ entry) => applied(!this.kv.has(entry.key) && put(entry))),
        deleteKv: (keys) => keys.map((/** @type {string} */ key) => applied(this.kv.delete(key))),
      },
    };
    current = this;
  }
}

/**
 * Calls a function of the current host.
 * @param {string} module
 * @param {string} name
 * @param {unknown[]} args
 * @returns {any}
 */
export function call(module, name, args) {
  const found = current?.functions[module]?.[name];
  if (found) return found(...args);
  // A plugin reports this as the reason for its failure.
  const message = `the fake host has no ${module}.${name}; add it to host.functions`;
  throw Object.assign(new Error(message), { payload: { kind: 'denied', message } });
}

install((request) => call('http', 'send', [request]));
