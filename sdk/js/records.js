// Iterates over the records that no earlier tick has handled.

import { seed, shouldStop } from 'aedile:maintenance/job@0.1.0';
import { log } from 'aedile:maintenance/logging@0.1.0';
import { read } from 'aedile:maintenance/records@0.1.0';
import { describe } from 'aedile:maintenance/streams@0.1.0';

import { PAGE, Reject, ownKey } from './index.js';
import { getJson, setJson, toJson } from './json.js';
import { checkpoints } from './tick.js';

/** The next offset in each partition of a stream, and the author's value. */
export class Checkpoint {
  /** @type {Map<bigint, bigint>} */
  offsets = new Map();
  moved = false;
  left = PAGE;
  /** @type {any} */
  value;
  /** @type {string | undefined} The value's JSON when the tick began, if there is a value. */
  #original;
  /** Whether a record has been returned, but does not count as handled yet. */
  #inRecord = false;

  /** @param {string} stream @param {bigint[]} partitions */
  constructor(stream, partitions) {
    this.stream = stream;
    this.partitions = partitions;
    this.unfinished = new Set(partitions);
    this.name = `checkpoints${stream}`;
    let stored = getJson(this.name);
    if (stored === undefined) return;
    if (stored?.value !== undefined) {
      this.carry(stored.value);
      stored = stored.offsets;
    }
    const isOffset = (/** @type {number} */ value) => Number.isSafeInteger(value) && value >= 0;
    if (stored?.constructor !== Object || !Object.values(stored).every(isOffset)) {
      throw new Reject(`the key ${ownKey(this.name)} must map stream ids to offsets`);
    }
    // A name that is missing now may come back with the same streams.
    for (const id of partitions.length > 0 ? partitions : Object.keys(stored).map(BigInt)) {
      if (`${id}` in stored) this.offsets.set(id, BigInt(stored[`${id}`]));
    }
  }

  /** Starts with this value, unless there already is one. @param {unknown} value */
  carry(value) {
    if (this.#original !== undefined) return;
    // Decoding it gives the first tick the same types as later ones.
    this.#original = toJson(value);
    this.value = JSON.parse(this.#original);
  }

  *records() {
    if (this.partitions.length === 0) return;
    // The first partition varies, so that a busy one cannot starve the others.
    const first = Number(BigInt.asUintN(64, seed()) % BigInt(this.partitions.length));
    for (const id of [...this.partitions.slice(first), ...this.partitions.slice(0, first)]) {
      if (this.left <= 0 || shouldStop()) return;
      const offset = this.offsets.get(id) ?? 0n;
      const page = read(id, offset, this.left);
      if (this.offsets.has(id) && page.startOffset > offset) {
        log('warn', `offsets ${offset} to ${page.startOffset - 1n} of ${this.stream} were trimmed before they were read`);
      }
      for (const record of page.items) {
        if (this.left <= 0 || shouldStop()) return;
        const next = record.offset + 1n;
        this.#inRecord = true;
        yield record;
        this.#inRecord = false;
        this.#advance(id, next);
        this.left -= 1;
      }
      if (page.nextOffset > offset) this.#advance(id, page.nextOffset);
      if (page.nextOffset >= page.endOffset) this.unfinished.delete(id);
    }
  }

  /** @param {bigint} id @param {bigint} offset */
  #advance(id, offset) {
    this.offsets.set(id, offset);
    this.moved = true;
  }

  needsSaving() {
    if (this.#original === undefined || toJson(this.value) === this.#original) return this.moved;
    // Whether the value includes that record is unknown, so saving could count it twice or never.
    if (this.#inRecord) throw new Reject(`the loop over ${this.stream} was left early and its value has changed; call stop() and let the loop end`);
    return true;
  }

  save() {
    const offsets = Object.fromEntries(this.offsets);
    setJson(this.name, this.#original === undefined ? offsets : { offsets, value: this.value });
  }
}

/** @param {{name: string, partitions: Iterable<bigint>}} stream */
function open({ name, partitions }) {
  const checkpoint = checkpoints.get(name) ?? new Checkpoint(name, [...partitions]);
  checkpoints.set(name, checkpoint);
  return checkpoint;
}

/**
 * Up to 2,000 records of a stream that no earlier tick has handled.
 *
 * A record counts as handled once the next is asked for. The checkpoint is saved after `tick`
 * returns, so a failed tick gets its records again. Another tick follows if more are waiting.
 * A missing stream has no records.
 *
 * Needs the grants `state`, `commands.put-kv`, `streams.describe` and `records.read`.
 * @param {string} name
 */
export function* newRecords(name) {
  const stream = describe(name);
  if (stream) yield* open(stream).records();
}

/**
 * Like `newRecords`, with a JSON `value` that is saved in the same write as the checkpoint, and so
 * reflects each record exactly once. It starts as `initial`, and outlives the stream.
 *
 * `stop()` ends the loop after the current record. A tick that changes the value and leaves the
 * loop in another way, such as `break`, is rejected.
 * @template T
 * @param {string} name
 * @param {T} initial
 * @returns {ReturnType<Checkpoint['records']> & {value: T, stop(): void}}
 */
export function newRecordsWith(name, initial) {
  const checkpoint = open(describe(name) ?? { name: name.replace(/^\/?/, '/'), partitions: [] });
  checkpoint.carry(initial);
  const stop = () => {
    checkpoint.left = 0;
  };
  return Object.defineProperty(Object.assign(checkpoint.records(), { value: initial, stop }), 'value', {
    get: () => checkpoint.value,
    set(value) {
      checkpoint.value = value;
    },
  });
}
