// The result that is stored with a transaction's key.
//
// It is JSON, in which any other type is `{"$type": NAME, "value": …}`. Later versions of a plugin
// read it, so the format must not change.

import { converting } from './error.js';
import { Typed, dateOf, exactValue, isBytes, isPlain, typeName } from './typed.js';
import { described, encode } from './values.js';

/** @type {Record<string, (value: any) => unknown>} */
const RESTORERS = {
  undefined: () => undefined,
  bigint: (digits) => BigInt(digits),
  number: (digits) => Number(digits),
  Date: dateOf,
  Object: (entries) => Object.fromEntries(entries),
  Rows: ([rows, columns, changed]) => described(rows, columns, changed),
  Typed: (value) => new Typed(value),
  Uint8Array: (bytes) => Uint8Array.from(bytes),
};

/** @param {object} object @param {(value: unknown) => unknown} convert */
function mapMembers(object, convert) {
  if (Array.isArray(object)) return Array.from(object, convert);
  return Object.fromEntries(Object.entries(object).map(([key, member]) => [key, convert(member)]));
}

/** @param {string} $type @param {unknown} simpler */
const tagged = ($type, simpler) => ({ $type, value: tag(simpler) });

/** @param {any} value @returns {unknown} */
function tag(value) {
  const type = typeof value;
  if (value === null || type === 'string' || type === 'boolean' || Number.isFinite(value)) return value;
  if (type === 'undefined' || type === 'bigint' || type === 'number') return tagged(type, String(value));
  if (value instanceof Date) return tagged('Date', encode(value));
  if (value instanceof Typed) return tagged('Typed', exactValue(value));
  if (isBytes(value)) return tagged('Uint8Array', [...value]);
  if (isPlain(value)) return '$type' in value ? tagged('Object', Object.entries(value)) : mapMembers(value, tag);
  if (!Array.isArray(value)) {
    throw new TypeError(`it contains a ${typeName(value)}; return SQL values, arrays or plain objects`);
  }
  if ('columns' in value && 'changed' in value) return tagged('Rows', [[...value], value.columns, value.changed]);
  return mapMembers(value, tag);
}

/** @param {any} value @returns {unknown} */
function restore(value) {
  if (value === null || typeof value !== 'object') return value;
  if (!('$type' in value)) return mapMembers(value, restore);
  if (!Object.hasOwn(RESTORERS, value.$type)) throw new TypeError(`the type ${value.$type} is unknown`);
  return RESTORERS[value.$type](restore(value.value));
}

/** The bytes to store. There are none for `undefined`, which saves a statement. @param {unknown} result */
export function dump(result) {
  if (result === undefined) return new Uint8Array();
  const text = converting("the transaction's result cannot be stored", () => JSON.stringify(tag(result)));
  return new TextEncoder().encode(text);
}

/** The result that was stored as these bytes. @param {Uint8Array} bytes */
export function load(bytes) {
  if (bytes.length === 0) return undefined;
  const text = new TextDecoder().decode(bytes);
  return converting('the key was committed, but its result cannot be read', () => restore(JSON.parse(text)));
}
