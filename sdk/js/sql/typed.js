// Objects that carry an exact SQL value.

import { invalid } from './error.js';

/** @typedef {Exclude<import('aedile:maintenance/sql@0.1.0').Value, {tag: 'null'}>} Value */

// It is global, because a TypeScript plugin and the fake host have separate copies of this file.
const EXACT = /* @__PURE__ */ Symbol.for('aedile.sql.exact');

/**
 * The SQL value that an object carries, if any.
 * @param {any} object
 * @returns {Value | undefined}
 */
export const exactValue = (object) => object?.[EXACT]?.();

// The bindings create the host's results in another realm, so these two cannot use `instanceof`.

/** Whether a value is an object without a class. @param {unknown} value */
export const isPlain = (value) => Boolean(value) && Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value) === null;

/** @param {any} value @returns {value is Uint8Array} */
export const isBytes = (value) => value?.[Symbol.toStringTag] === 'Uint8Array';

/** The name of a value's type, for an error. @param {any} value */
export const typeName = (value) => value?.constructor?.name ?? String(value);

/** A value with an explicit SQL type. */
export class Typed {
  /** @param {Value} value */
  constructor(value) {
    /** @readonly */
    this.value = value.val;
    Object.defineProperty(this, EXACT, { value: () => value });
  }

  toString() {
    return String(this.value);
  }

  toJSON() {
    return this.value;
  }
}

/** An exact number, such as `'-12.50'`, as a parameter or inside JSON. @param {string} digits */
export function decimal(digits) {
  if (typeof digits !== 'string' || !/^-?\d+(\.\d+)?(e[+-]?\d+)?$/i.test(digits)) {
    throw invalid("a decimal must be a string such as '-12.50'");
  }
  return new Typed({ tag: 'decimal', val: digits.replace(/^(-?)0+(?=\d)/, '$1') });
}

/** A floating-point parameter, which may be whole, huge or not finite. @param {number} number */
export function real(number) {
  if (typeof number !== 'number') throw invalid(`a real must be a number, not ${typeName(number)}`);
  return new Typed({ tag: 'real', val: number });
}

/**
 * A Date that keeps its field's type and microseconds until it is changed. A field without a zone
 * is taken as UTC.
 * @param {Extract<Value, {tag: 'date' | 'date-time' | 'instant'}>} field
 */
export function dateOf(field) {
  const time = Date.parse(field.val.replace(/(\.\d{3})\d+/, '$1') + (field.tag === 'date-time' ? 'Z' : ''));
  const date = new Date(time);
  const exact = () => (date.getTime() === time ? field : undefined);
  return Object.defineProperties(date, {
    [EXACT]: { value: exact },
    toJSON: { value: () => exact()?.val ?? date.toISOString() },
  });
}
