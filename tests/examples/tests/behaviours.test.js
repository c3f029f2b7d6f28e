// Runs `sdk/behaviours.json` against the fake host. Both are copied into a new JavaScript project.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';

import * as sql from 'aedile:maintenance/sql@0.1.0';

import * as sdk from './vendor/aedile-plugin/aedile.js';
import { FakeHost } from './vendor/aedile-plugin/testing.mjs';

/** @param {string} _key @param {any} value */
function expand(_key, value) {
  if (value?.times === undefined) return value;
  const { repeat, times } = value;
  return typeof repeat === 'string' ? repeat.repeat(times) : Array(times).fill(repeat).flat();
}

const table = JSON.parse(readFileSync('behaviours.json', 'utf8'), expand);
/** @param {string} [text] */
const bytes = (text) => (text === undefined ? undefined : new TextEncoder().encode(text));
/** @param {string} name */
const camel = (name) => name.replace(/-(.)/g, (_, letter) => letter.toUpperCase());

/** @param {{key?: string, headers?: string[][], body: string}} item */
function newRecord({ key, headers = [], body }) {
  return { key: bytes(key), headers: headers.map(([name, text]) => ({ name, value: bytes(text) })), body: bytes(body) };
}

/** @param {string} name @param {any[]} args @param {Map<string, bigint>} created */
function call(name, args, created) {
  const [module, method] = camel(name).split('.');
  const invoke = { ...sdk, sql }[module][method];
  const [first, second, third] = args;
  const id = () => (typeof first === 'number' ? BigInt(first) : (created.get(first) ?? sdk.streams.describe(first).partitions[0]));
  switch (name) {
    case 'commands.put-kv':
    case 'commands.put-kv-if-absent':
      return invoke(first.map(([key, text]) => ({ key, value: bytes(text) })));
    case 'bucket.put':
    case 'sql.commit':
      return invoke(first, bytes(second));
    case 'bucket.get':
      return invoke(first, BigInt(second), third);
    case 'records.read':
      return invoke(id(), BigInt(second), third);
    case 'records.append':
      return invoke(id(), BigInt(second), third.map(newRecord));
    case 'records.create':
      created.set(first, invoke(first, second));
      return undefined;
    case 'commands.trim-stream':
      return invoke([{ id: id(), epoch: sdk.state.getStream(id())?.epoch ?? 0n, startOffset: BigInt(second) }]);
    case 'streams.delete-at':
      return invoke(first, [{ id: id(), endOffset: BigInt(second) }]);
    case 'streams.usage':
      return invoke(undefined, 2000).map((stream) => stream.name);
    default:
      return invoke(...args.map((argument) => argument ?? undefined));
  }
}

/** A result in the table's notation, with the expected fields. @param {any} value @param {any} expected */
function plain(value, expected) {
  if (typeof value === 'bigint') return Number(value);
  if (typeof value !== 'object') return value ?? null;
  if (value instanceof Uint8Array) return new TextDecoder().decode(value);
  if (value instanceof BigUint64Array) return value.length;
  if (Array.isArray(value)) return value.map((item, index) => plain(item, expected?.[index]));
  if (value.val instanceof Uint8Array) return { [value.tag]: plain(value.val) };
  if (value.tag) return value.tag;
  if (Array.isArray(expected)) return [value.key ?? value.name, plain(value.value ?? value.size)];
  const names = Object.keys(expected ?? value);
  return Object.fromEntries(names.map((name) => [name, plain(value[camel(name)], expected?.[name])]));
}

/** @param {{call: string, args: unknown[], returns: unknown}[]} steps */
function check(steps) {
  const created = new Map();
  for (const step of steps) {
    let result;
    try {
      result = call(step.call, step.args, created);
    } catch (error) {
      if (!error.payload) throw error;
      const { kind, tag, val } = error.payload;
      result = { error: kind ?? val.kind ?? tag, endOffset: val };
    }
    assert.deepEqual([step.call, plain(result, step.returns)], [step.call, step.returns]);
  }
}

assert.ok(table.cases.length > 0);
for (const { name, input, records = [], ticks } of table.cases) {
  test(name, () => {
    const host = new FakeHost(table.plugin);
    host.addDatabase('app', 'sqlite');
    Object.assign(host, { input, kvPrefixes: table['kv-prefixes'], appendPrefixes: table['append-prefixes'] });
    for (const { stream, body, ...options } of records) host.addRecord(stream, body, options);
    for (const steps of ticks) host.tick(() => check(steps));
  });
}
