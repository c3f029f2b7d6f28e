// Iterates over the records that no earlier tick has handled.

import { seed, shouldStop } from 'aedile:maintenance/job@0.1.0';
import { log } from 'aedile:maintenance/logging@0.1.0';
import { read } from 'aedile:maintenance/records@0.1.0';
import { describe } from 'aedile:maintenance/streams@0.1.0';

import { PAGE, Reject, ownKey } from './index.js';
import { getJson, setJson } from './json.js';
import { checkpoints } from './tick.js';

/** The next offset in each partition of a stream. */
export class Checkpoint {
  /** @type {Map<bigint, bigint>} */
  offsets = new Map();
  moved = false;
  left = PAGE;

  /** @param {string} stream @param {bigint[]} partitions */
  constructor(stream, partitions) {
    this.stream = stream;
    this.partitions = partitions;
    this.unfinished = new Set(partitions);
    this.name = `checkpoints${stream}`;
    const stored = getJson(this.name);
    if (stored === undefined) return;
    const isOffset = (/** @type {number} */ value) => Number.isSafeInteger(value) && value >= 0;
    if (stored?.constructor !== Object || !Object.values(stored).every(isOffset)) {
      throw new Reject(`the key ${ownKey(this.name)} must map stream ids to offsets`);
    }
    for (const id of partitions) {
      if (`${id}` in stored) this.offsets.set(id, BigInt(stored[`${id}`]));
    }
  }

  *records() {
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
        if (shouldStop()) return;
        const next = record.offset + 1n;
        yield record;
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

  save() {
    setJson(this.name, Object.fromEntries(this.offsets));
  }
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
  if (!stream) return;
  const checkpoint = checkpoints.get(stream.name) ?? new Checkpoint(stream.name, [...stream.partitions]);
  checkpoints.set(stream.name, checkpoint);
  yield* checkpoint.records();
}
