// JSON values in the plugin's own keys.

import { putKv } from 'aedile:maintenance/commands@0.1.0';

import { Reject, Retry, accepted, ownKey } from './index.js';
import * as kv from './kv.js';

/**
 * The value that one of the plugin's keys had when the tick began. Needs the grant `state`.
 * @param {string} name
 * @returns {any} Undefined if the key is missing.
 */
export function getJson(name) {
  const text = kv.get(ownKey(name));
  try {
    return text === undefined ? undefined : JSON.parse(text);
  } catch (error) {
    throw new Reject(`the key ${ownKey(name)} does not hold JSON: ${error}`);
  }
}

/**
 * Stores a value for later ticks. A BigInt is read back as a Number, and must fit one exactly.
 * Needs the grant `commands.put-kv`.
 * @param {string} name
 * @param {unknown} value
 */
export function setJson(name, value) {
  const answers = putKv([{ key: ownKey(name), value: new TextEncoder().encode(toJson(value)) }]);
  accepted(answers);
  if (answers[0].tag === 'unknown') throw new Retry(`it is unknown whether ${ownKey(name)} was written`);
}

/** The text that a value is stored as. @param {unknown} value */
export function toJson(value) {
  const text = JSON.stringify(value, exactNumber);
  if (text === undefined) throw new TypeError(`${typeof value} cannot be stored as JSON`);
  return text;
}

/** @param {string} _key @param {unknown} value */
function exactNumber(_key, value) {
  if (typeof value !== 'bigint' && typeof value !== 'number') return value;
  const fits = typeof value === 'bigint' ? Number.isSafeInteger : Number.isFinite;
  if (!fits(Number(value))) throw new RangeError(`${value} cannot be stored as a JSON number; use a string`);
  return Number(value);
}
