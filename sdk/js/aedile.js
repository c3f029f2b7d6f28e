/// <reference path="./types/plugin.d.ts" />
// The whole SDK in one import: the helpers, and each interface of the host as a namespace.
//
// A call that the manifest has no grant for rejects the tick.

export * from './index.js';
export * from './interfaces.js';
export { getJson, setJson } from './json.js';
export * as kv from './kv.js';
export { newRecords, newRecordsWith } from './records.js';
export * as sql from './sql.js';

/** @typedef {import('aedile:maintenance/maintenance@0.1.0').Report} Report */
