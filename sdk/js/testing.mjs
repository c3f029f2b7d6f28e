// A fake host for a plugin's tests. Load it first: `node --import ./vendor/aedile-plugin/testing.mjs --test`.

import { createHash } from 'node:crypto';
import { register } from 'node:module';

import { bytes, callError } from './fake/calls.mjs';
import { clusterFunctions } from './fake/cluster.mjs';
import { FakeDatabase } from './fake/databases.mjs';
import { imitateEngine, outsideTick } from './fake/engine.mjs';
import { fileFunctions } from './fake/files.mjs';
import { exchanged } from './fake/http.mjs';
import { keyFunctions } from './fake/keys.mjs';
import { addTo, canonical, partitionOf, recordFunctions, streamFunctions } from './fake/streams.mjs';
import { installWith } from './fetch.js';

register('./testing-loader.mjs', import.meta.url);

/** @typedef {import('aedile:maintenance/health@0.1.0').JobHealth} JobHealth */
/** @typedef {Pick<FakeHost, 'kv' | 'streams' | 'partitions'>} View */
/** @typedef {Record<string, Record<string, (...args: any[]) => unknown>>} Interfaces */

/** @type {FakeHost | undefined} */
let current;

/** @param {unknown} value */
function encode(value) {
  if (value === undefined) return undefined;
  return bytes(typeof value === 'string' || value instanceof Uint8Array ? value : JSON.stringify(value));
}

/** Serves the host functions until the next one is created. */
export class FakeHost {
  /** @type {Map<string, any>} The key-value map. A value is text, or bytes if it is not UTF-8. */
  kv = new Map();
  /** @type {Map<string, Uint8Array>} The plugin's files. */
  files = new Map();
  /** @type {Map<string, import('aedile:maintenance/streams@0.1.0').StreamDescription>} The streams by name. */
  streams = new Map();
  /** @type {Map<bigint, import('./fake/streams.mjs').Partition>} Records by stream id. Raise `startOffset` to trim. */
  partitions = new Map();
  /** @type {Map<string, FakeDatabase>} The databases by name. */
  databases = new Map();
  /** @type {Map<string, string>} The secrets that the plugin may read. */
  secrets = new Map();
  /** @type {Map<string, JobHealth>} The jobs' health by name. */
  jobs = new Map();
  /** The prefixes of other writable keys. Narrow them to what the operator grants. */
  kvPrefixes = [''];
  /** The prefixes of the grant `records.append`. */
  appendPrefixes = ['/'];
  /** The tick's time, in milliseconds. */
  now = 1_800_000_000_000n;
  /** @type {Record<string, number>} The counters and gauges. */
  metrics = {};
  /** @type {string[]} The lines that were logged. */
  log = [];
  /** The number of commands that were sent. */
  commands = 0;
  /** @type {string | undefined} The run's input, as JSON text. */
  input;
  /** @type {import('aedile:maintenance/run@0.1.0').Info} The run of every tick. Change its `id` to start another. */
  currentRun = { id: 'dry-run', trigger: 'schedule', scheduledAt: this.now };
  /** @type {import('aedile:maintenance/run@0.1.0').AttemptInfo} What `run.attempt` returns. */
  currentAttempt = { isIdempotent: false, retry: undefined, hasEarlierEffects: false, hasSent: false, isStopping: false };
  /** @type {import('aedile:maintenance/run@0.1.0').RunTotals} What `run.totals` returns. */
  runTotals = { done: 0n, failed: 0n, changedRows: 0n, atLeast: false };
  /** @type {string | undefined} Why the last tick has paused its run. */
  paused;
  #nextId = 0n;
  #drawn = 0;
  /** @type {View | undefined} */
  #view;

  /** @param {string} name The plugin's name. @param {object} [config] */
  constructor(name, config = {}) {
    this.name = name;
    /** @type {Interfaces} The host functions by interface. Add those that your plugin needs. */
    this.functions = {
      job: {
        plugin: () => name,
        config: () => JSON.stringify(config),
        node: () => 'test',
        epoch: () => 1n,
        now: () => this.now,
        seed: () => 1n,
        random: () => createHash('sha256').update(String(this.#drawn++)).digest().readBigUInt64BE(),
        shouldStop: () => false,
        cpuLeftMs: () => 5000n,
        wallLeftMs: () => 60_000n,
      },
      run: {
        input: () => this.input,
        current: () => ({ ...this.currentRun }),
        currentTrigger: () => this.currentRun.trigger,
        attempt: () => ({ ...this.currentAttempt }),
        totals: () => ({ ...this.runTotals }),
        pause: (reason) => void (this.paused ??= reason),
      },
      logging: { log: (level, message) => this.log.push(`${level}: ${message}`) },
      metrics: {
        gauge: (metric, value) => (this.metrics[metric] = value),
        count: (metric, by) => (this.metrics[metric] = (this.metrics[metric] ?? 0) + Number(by)),
      },
    };
    for (const part of [clusterFunctions, keyFunctions, fileFunctions, streamFunctions, recordFunctions, FakeDatabase.functions]) {
      for (const [module, functions] of Object.entries(part(this))) {
        this.functions[module] = { ...this.functions[module], ...functions };
      }
    }
    current = this;
    Reflect.set(globalThis, Symbol.for('aedile.fakeHost'), this);
  }

  /** @returns {View} The state when the tick began. Outside a tick, the latest state. */
  get view() {
    return this.#view ?? this;
  }

  /**
   * Calls a function, which may be async, as one tick. `maintenance.tick` does this itself.
   * @param {() => any} body
   */
  tick(body) {
    const partitions = new Map([...this.partitions].map(([id, it]) => [id, { ...it, items: [...it.items] }]));
    this.#view = { kv: new Map(this.kv), streams: structuredClone(this.streams), partitions };
    this.paused = undefined;
    const end = () => {
      this.#view = undefined;
      for (const database of this.databases.values()) database.endSession();
    };
    let result;
    try {
      result = body();
      return result instanceof Promise ? result.finally(end) : result;
    } finally {
      if (!(result instanceof Promise)) end();
    }
  }

  /**
   * Lists a database for the plugin. Script its answers on the result.
   * @param {string} name
   * @param {'postgres' | 'mysql' | 'sqlite'} [dialect]
   */
  addDatabase(name, dialect = 'postgres') {
    const database = this.databases.get(name) ?? new FakeDatabase(dialect);
    this.databases.set(name, database);
    return database;
  }

  /**
   * Sets what `health.jobs` returns for a job.
   * @param {string} name
   * @param {JobHealth['condition']} [condition]
   * @param {Partial<JobHealth>} [fields]
   */
  addJob(name, condition = 'ok', fields = {}) {
    const job = { name, condition, reason: '', permanent: false, alerting: false, ...fields };
    this.jobs.set(name, job);
    return job;
  }

  /**
   * Creates a stream unless it exists. Change the result to set its TTL or retention.
   * @param {string} name
   * @param {{contentType?: string, partitions?: number}} [options]
   */
  addStream(name, { contentType = 'application/octet-stream', partitions = 1 } = {}) {
    name = canonical(name);
    let stream = this.streams.get(name);
    if (!stream) {
      const ids = BigUint64Array.from({ length: partitions }, () => this.#nextId++);
      for (const id of ids) this.partitions.set(id, { id, name, items: [], startOffset: 0n });
      stream = { name, partitions: ids, contentType, sealed: false };
      this.streams.set(name, stream);
    }
    return stream;
  }

  /**
   * Appends bytes, text or a JSON value, creating the stream if needed.
   * @param {string} stream
   * @param {unknown} body
   * @param {{key?: string | Uint8Array, headers?: object, timestamp?: number | bigint, partition?: number}} [options]
   */
  addRecord(stream, body, { key, headers = {}, timestamp = this.now, partition = 0 } = {}) {
    const listed = Object.entries(headers).map(([name, value]) => ({ name, value: encode(value) }));
    const target = partitionOf(this, this.addStream(stream).partitions[partition]);
    addTo(target, { key: encode(key), headers: listed, body: encode(body) }, BigInt(timestamp));
  }

  /**
   * The records of a stream, one partition after another.
   * @param {string} stream
   */
  records(stream) {
    const named = [...this.partitions.values()].filter(({ name }) => name === canonical(stream));
    return named.flatMap(({ items, startOffset }) => items.slice(Number(startOffset)));
  }
}

/**
 * Calls a function of the current host.
 * @param {string} module
 * @param {string} name
 * @param {any[]} args
 * @returns {any}
 */
export function call(module, name, args) {
  const found = current?.functions[module]?.[name];
  if (found) return outsideTick(() => found(...args));
  if (module === 'http' && name === 'exchange') return exchanged(call('http', 'send', [args[0]]), args[1]);
  // A plugin reports this as the reason for its failure.
  const message = `the fake host has no ${module}.${name}; add it to host.functions`;
  throw callError('denied', message);
}

imitateEngine();
installWith((request, options) => call('http', 'exchange', [request, options]));
