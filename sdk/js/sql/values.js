// Converts between JavaScript's values and those of the `sql` interface.

import { converting, invalid } from './error.js';
import { narrow, parse, stringify } from './json.js';
import { Typed, dateOf, exactValue, isBytes, isPlain, typeName } from './typed.js';

/** @typedef {import('aedile:maintenance/sql@0.1.0').Value} Value */

/** Passes any value as JSON. An array or a plain object does not need it. @param {unknown} value */
export const json = (value) => new Typed({ tag: 'json', val: converting('sql.json', () => stringify(value)) });

/**
 * A string that reaches the host unchanged.
 * @param {unknown} value
 * @param {string} what
 */
export function text(value, what) {
  if (typeof value !== 'string') throw invalid(`${what} must be a string, not ${typeName(value)}`);
  if (/[\ud800-\udfff]/u.test(value)) throw invalid(`${what} is not valid Unicode`);
  return value;
}

/** @param {unknown} value @returns {Value} */
export function encode(value) {
  switch (typeof value) {
    case 'boolean':
      return { tag: 'boolean', val: value };
    case 'string':
      return { tag: 'text', val: text(value, 'the text') };
    case 'bigint':
      return BigInt.asIntN(64, value) === value ? { tag: 'integer', val: value } : { tag: 'decimal', val: String(value) };
    case 'number':
      if (Number.isSafeInteger(value)) return { tag: 'integer', val: BigInt(value) };
      if (Number.isFinite(value) && !Number.isInteger(value)) return { tag: 'real', val: value };
      throw new RangeError('the number is not finite, or may have been rounded; use a BigInt or sql.real');
  }
  const exact = exactValue(value);
  if (exact) return exact;
  if (value === null) return { tag: 'null' };
  if (value instanceof Date) return { tag: 'instant', val: value.toISOString() };
  if (isBytes(value)) return { tag: 'bytes', val: value };
  if (Array.isArray(value) || isPlain(value)) return { tag: 'json', val: stringify(value) };
  throw new TypeError(`${typeName(value)} has no SQL type`);
}

/** @param {unknown[]} parameters */
export function encodeAll(parameters) {
  return parameters.map((parameter, index) => converting(`parameter ${index + 1}`, () => encode(parameter)));
}

/** @param {Value} field @returns {unknown} */
export function decode(field) {
  switch (field.tag) {
    case 'null':
      return null;
    case 'integer':
      return narrow(field.val);
    case 'bytes':
      return new Uint8Array(field.val);
    case 'date':
    case 'date-time':
    case 'instant':
      return dateOf(field);
    case 'json':
      return parse(field.val);
    default:
      return field.val;
  }
}

/** @param {string[]} names */
function distinct(names) {
  /** @type {Set<string>} */
  const chosen = new Set();
  for (const name of names) {
    let candidate = name;
    for (let number = 2; chosen.has(candidate) || (number > 2 && names.includes(candidate)); number++) {
      candidate = `${name}_${number}`;
    }
    chosen.add(candidate);
  }
  return [...chosen];
}

/**
 * Adds a result's other properties to its rows, which still compare equal to a plain array.
 * @param {any} rows
 * @param {string[]} columns
 * @param {number} changed
 * @returns {any[] & {columns: string[], changed: number}}
 */
export function described(rows, columns, changed) {
  return Object.defineProperties(rows, { columns: { value: columns }, changed: { value: changed } });
}

/** @param {import('aedile:maintenance/sql@0.1.0').ResultSet} result */
export function rowsOf({ columns, rows, changed }) {
  const names = distinct(Array.from(columns, (column) => column.name));
  // An assignment would lose a column named `__proto__`.
  const named = Array.from(rows, (row) => Object.fromEntries(row.map((field, index) => [names[index], decode(field)])));
  return described(named, names, Number(changed));
}
