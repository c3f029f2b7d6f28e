// The plugin's files. A tick sees its own writes.

import { CALL_BYTES, bytes, callError, page } from './calls.mjs';

const RESERVED_SEGMENT = /^((\.|%2[eE]){0,2}|\.aedile-staging)$/;
const FORBIDDEN_CHARACTER = /[\\\p{Cc}]/u;

/** @param {string} key */
function checked(key) {
  const segments = key.split('/');
  if (FORBIDDEN_CHARACTER.test(key) || segments.some((segment) => RESERVED_SEGMENT.test(segment))) {
    throw callError('key-outside-prefix', `${JSON.stringify(key)} is not below the plugin's prefix`);
  }
  if (bytes(key).length > 512 || segments.some((segment) => bytes(segment).length > 255)) {
    throw callError('invalid-argument', 'a key can have 512 bytes, and a segment 255');
  }
  return key;
}

/** @type {import('./calls.mjs').Part} */
export function fileFunctions(host) {
  /** @type {Map<string, bigint>} */
  const modified = new Map();

  /** @param {string} key */
  function existing(key) {
    const contents = host.files.get(checked(key));
    if (contents === undefined) throw callError('not-found', `${key} does not exist`);
    return bytes(contents);
  }

  /** @param {string} key @param {Uint8Array} contents */
  function put(key, contents) {
    host.files.set(checked(key), bytes(contents));
    modified.set(key, host.now);
  }

  return {
    bucket: {
      put,
      get(key, offset, length) {
        checked(key);
        if (length > CALL_BYTES) throw callError('limit-exceeded', `one call can read ${CALL_BYTES} bytes`);
        return host.files.has(key) ? existing(key).slice(Number(offset), Number(offset) + length) : undefined;
      },
      entries(prefix, after, limit) {
        if (prefix.includes('/')) checked(prefix.slice(0, prefix.lastIndexOf('/')));
        const keys = page(host.files.keys(), prefix, after, limit);
        return keys.map((key) => ({ key, size: BigInt(existing(key).length), modified: modified.get(key) ?? host.now }));
      },
      delete(key) {
        host.files.delete(checked(key));
      },
      copy: (source, target) => put(checked(target), existing(source)),
      compose(sources, target) {
        put(checked(target), Buffer.concat(sources.map(existing)));
        return BigInt(existing(target).length);
      },
    },
  };
}
