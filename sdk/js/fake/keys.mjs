// The key-value map. Reads use the tick's view, and writes the latest state.

import { isUtf8 } from 'node:buffer';
import { isDeepStrictEqual } from 'node:util';

import { bounded, bytes, fitting, page } from './calls.mjs';

const MAX_KEY_BYTES = 1024;

/** @param {Map<string, string | Uint8Array>} map @param {string} key */
function lookUp(map, key) {
  const value = map.get(key);
  return value === undefined ? undefined : bytes(value);
}

/** @type {import('./calls.mjs').Part} */
export function keyFunctions(host) {
  /** @param {string} key @param {Uint8Array} [value] */
  function write(key, value) {
    host.commands += 1;
    if (bytes(key).length > MAX_KEY_BYTES) return { tag: 'rejected', val: `a key can be at most ${MAX_KEY_BYTES} bytes` };
    const prefixes = key.startsWith('aedile/') ? [`aedile/kv/${host.name}/`] : host.kvPrefixes;
    if (!prefixes.some((prefix) => key.startsWith(prefix) && key !== prefix)) {
      return { tag: 'rejected', val: `${key} is outside the plugin's prefixes` };
    }
    if (isDeepStrictEqual(lookUp(host.kv, key), value)) return { tag: 'redundant' };
    if (value === undefined) host.kv.delete(key);
    else host.kv.set(key, isUtf8(value) ? Buffer.from(value).toString() : value);
    return { tag: 'applied' };
  }

  return {
    state: {
      kvGet: (key) => lookUp(host.view.kv, key),
      kvKeys: (prefix, after, limit) => page(host.view.kv.keys(), prefix, after, limit),
      kvScan(prefix, after, limit) {
        const { kv } = host.view;
        const entries = page(kv.keys(), prefix, after, limit).map((key) => ({ key, value: bytes(kv.get(key)) }));
        return fitting(entries, ({ key, value }) => bytes(key).length + value.length);
      },
    },
    commands: {
      putKv: (entries) => bounded(entries).map(({ key, value }) => write(key, bytes(value))),
      putKvIfAbsent: (entries) => bounded(entries).map(({ key, value }) => write(key, bytes(host.kv.get(key) ?? value))),
      deleteKv: (keys) => bounded(keys).map((key) => write(key)),
    },
  };
}
