// Streams and records. Names come from the tick's view, and records from the latest state.

import { isDeepStrictEqual } from 'node:util';

import { CALL_BYTES, HostError, PAGE, bounded, bytes, callError, fitting } from './calls.mjs';

/** @typedef {import('aedile:maintenance/records@0.1.0').NewRecord} NewRecord */
/** @typedef {import('aedile:maintenance/records@0.1.0').StreamRecord} StreamRecord */
/** @typedef {import('aedile:maintenance/streams@0.1.0').StreamEnd} StreamEnd */
/** @typedef {{id: bigint, name: string, items: StreamRecord[], startOffset: bigint}} Partition */

const BATCH_RECORDS = 10_000;
const BATCH_BYTES = 4 << 20;
const NAME = /^(\/(?!\.\.?(\/|$))[-\w.~:@=+,]+)+$/;
const NAME_BYTES = 250;

/** A name with its leading slash, which a plugin may omit. @param {string} name */
export const canonical = (name) => (name.startsWith('/') ? name : `/${name}`);

/** @param {NewRecord} record */
function size({ key, headers, body }) {
  const parts = [key, body, ...headers.flatMap(({ name, value }) => [bytes(name), value])];
  if (parts.some((part) => typeof part === 'string')) throw new TypeError('a record holds bytes; use a TextEncoder');
  return parts.reduce((total, part) => total + (part?.length ?? 0), 0);
}

/** @param {NewRecord[]} items */
const totalSize = (items) => items.reduce((total, item) => total + size(item), 0);

/** @param {Partition} partition */
const endOf = ({ items }) => BigInt(items.length);

/** @param {import('../testing.mjs').FakeHost} host @param {bigint} id */
export function partitionOf(host, id) {
  const found = host.partitions.get(id);
  if (!found) throw callError('not-found', `there is no stream ${id}`);
  return found;
}

/** @param {Partition} partition @param {NewRecord} record @param {bigint} timestamp */
export function addTo(partition, { key, headers, body }, timestamp) {
  partition.items.push(structuredClone({ offset: endOf(partition), timestamp, key, headers, body }));
}

/** @param {NewRecord[]} items */
function checkBatch(items) {
  if (items.length === 0) throw callError('invalid-argument', 'an append needs at least one record');
  if (items.length > BATCH_RECORDS || totalSize(items) > BATCH_BYTES || items.some((item) => size(item) > CALL_BYTES)) {
    throw callError('limit-exceeded', 'an append can have 10,000 records and 4 MiB, and a record 1 MiB');
  }
}

/** @type {import('./calls.mjs').Part} */
export function recordFunctions(host) {
  /** @param {string} name */
  function checkGranted(name) {
    if (name.startsWith('/_')) throw callError('denied', `${name} is reserved for PicoMQ's internal streams`);
    if (host.appendPrefixes.some((prefix) => name.startsWith(canonical(prefix)))) return;
    throw callError('denied', `${name} is outside the prefixes of records.append`);
  }

  return {
    records: {
      read(id, offset, limit) {
        const found = partitionOf(host, id);
        const [startOffset, endOffset] = [found.startOffset, endOf(found)];
        if (offset > endOffset) throw callError('invalid-argument', `${found.name} ends at offset ${endOffset}`);
        const start = Math.max(Number(offset), Number(startOffset));
        const items = structuredClone(fitting(found.items.slice(start, start + Math.min(limit, PAGE)), size));
        return { items, nextOffset: BigInt(start + items.length), startOffset, endOffset };
      },
      create(given, contentType) {
        const name = canonical(given);
        checkGranted(name);
        if (!contentType.includes('/') || !/^[ -~]{1,255}$/.test(contentType)) {
          throw callError('invalid-argument', `${JSON.stringify(contentType)} is not a content type`);
        }
        const valid = name.length <= NAME_BYTES && NAME.test(name);
        if (!valid && !host.streams.has(name)) throw callError('invalid-argument', `${JSON.stringify(name)} is not a stream name`);
        return host.addStream(name, { contentType }).partitions[0];
      },
      append(id, offset, items) {
        try {
          checkBatch(items);
          const { name } = partitionOf(host, id);
          checkGranted(name);
          if (host.streams.get(name)?.sealed) throw callError('denied', `${name} is sealed`);
        } catch (error) {
          throw error instanceof HostError ? new HostError(error.message, { tag: 'failed', val: error.payload }) : error;
        }
        const found = partitionOf(host, id);
        const val = endOf(found);
        if (BigInt(offset) !== val) throw new HostError(`${found.name} ends at offset ${val}`, { tag: 'wrong-offset', val });
        for (const item of items) addTo(found, item, host.now);
        return endOf(found);
      },
    },
  };
}

/** Every record counts as committed. @param {Partition} partition */
function usage({ id, name, items }) {
  const [stored, objects] = [BigInt(totalSize(items)), items.length > 0 ? 1n : 0n];
  return { id, name, bytes: stored, sharedBytes: 0n, objects, estimated: false, lastCommitted: items.at(-1)?.timestamp };
}

/** @param {Partition} partition */
function readable(partition) {
  const items = partition.items.slice(Number(partition.startOffset));
  return { usage: usage(partition), readableBytes: BigInt(totalSize(items)) };
}

/** @param {Partition} partition */
function catalogEntry(partition) {
  const { id, startOffset } = partition;
  return { id, epoch: 0n, startOffset, endOffset: endOf(partition), opened: true, node: 1 };
}

/** @param {Map<bigint, Partition>} partitions @param {string} name */
function endsOf(partitions, name) {
  const named = [...partitions.values()].filter((partition) => partition.name === canonical(name));
  return new Map(named.map((partition) => [partition.id, endOf(partition)]));
}

/** @type {import('./calls.mjs').Part} */
export function streamFunctions(host) {
  /** @param {bigint | undefined} after @param {number} limit */
  function page(after, limit) {
    return [...host.view.partitions.values()].filter(({ id }) => id > (after ?? -1n)).slice(0, Math.min(limit, PAGE));
  }

  /** @param {string} name @param {Map<bigint, bigint>} ends */
  function remove(name, ends) {
    if (!host.streams.has(canonical(name))) return { tag: 'redundant' };
    if (!isDeepStrictEqual(ends, endsOf(host.partitions, name))) {
      return { tag: 'rejected', val: `${name} has records that the plugin has not seen` };
    }
    for (const id of ends.keys()) host.partitions.delete(id);
    host.streams.delete(canonical(name));
    return { tag: 'applied' };
  }

  /** @param {import('aedile:maintenance/commands@0.1.0').Trim} request */
  function trim({ id, epoch, startOffset }) {
    host.commands += 1;
    const [found, offset] = [host.partitions.get(id), BigInt(startOffset)];
    if (!found || BigInt(epoch) !== 0n) return { tag: 'rejected', val: `no stream ${id} is at epoch ${epoch}` };
    if (offset < found.startOffset || offset > endOf(found)) return { tag: 'rejected', val: `offset ${offset} is outside stream ${id}` };
    if (offset === found.startOffset) return { tag: 'redundant' };
    found.startOffset = offset;
    return { tag: 'applied' };
  }

  return {
    commands: { trimStream: (trims) => bounded(trims).map(trim) },
    state: {
      streams: (after, limit) => page(after, limit).map(catalogEntry),
      getStream(id) {
        const found = host.view.partitions.get(id);
        return found && catalogEntry(found);
      },
    },
    streams: {
      usage: (after, limit) => page(after, limit).map(usage),
      readable: (after, limit) => page(after, limit).map(readable),
      describe: (name) => structuredClone(host.view.streams.get(canonical(name))),
      delete: (/** @type {string[]} */ names) => names.map((name) => remove(name, endsOf(host.view.partitions, name))),
      deleteAt: (name, /** @type {StreamEnd[]} */ ends) => remove(name, new Map(ends.map((end) => [end.id, end.endOffset]))),
    },
  };
}
