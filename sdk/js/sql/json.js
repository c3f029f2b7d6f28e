// JSON that rounds no number.

import { decimal, exactValue, isPlain, typeName } from './typed.js';

/** A Number if that is safe, or else the BigInt. @param {bigint} integer */
export const narrow = (integer) => (Number.isSafeInteger(Number(integer)) ? Number(integer) : integer);

/** @param {string} number */
const significantDigits = (number) => number.replace(/e.*|[-.]/gi, '').replace(/^0+|0+$/g, '');

/** @param {string} token */
function exactNumber(token) {
  if (/^-?\d+$/.test(token)) return narrow(BigInt(token));
  const rounded = Number(token);
  return significantDigits(String(rounded)) === significantDigits(token) ? rounded : decimal(token);
}

/**
 * Like `JSON.parse`, but a number that would be rounded becomes a BigInt or a `decimal`.
 * @param {string} text
 * @returns {unknown}
 */
export function parse(text) {
  if (!/[\d.]{16}|\de/i.test(text)) return JSON.parse(text);
  // Not every engine shows a reviver the source, so each number is replaced by its position here.
  /** @type {unknown[]} */
  const numbers = [];
  const indexed = text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.e+-]*/gi, (token) => {
    return token.startsWith('"') ? token : String(numbers.push(exactNumber(token)) - 1);
  });
  return JSON.parse(indexed, (_key, value) => (typeof value === 'number' ? numbers[value] : value));
}

/**
 * Like `JSON.stringify`, but it writes exact numbers, and refuses what would become `null` or `{}`.
 * @param {any} value
 * @returns {string}
 */
export function stringify(value) {
  const exact = exactValue(value);
  if (exact?.tag === 'decimal' || exact?.tag === 'json') return exact.val;
  if (typeof value === 'bigint' || typeof value === 'boolean' || Number.isFinite(value)) return String(value);
  if (value === null || typeof value === 'string') return JSON.stringify(value);
  if (value instanceof Date) return stringify(exact?.val ?? value.toISOString());
  if (typeof value?.toJSON === 'function') return stringify(value.toJSON());
  if (Array.isArray(value)) return `[${Array.from(value, stringify)}]`;
  if (!isPlain(value)) throw new TypeError(`JSON cannot hold ${typeof value === 'number' ? value : typeName(value)}`);
  const members = Object.entries(value).filter(([, member]) => member !== undefined);
  return `{${members.map(([key, member]) => `${stringify(key)}:${stringify(member)}`)}}`;
}
