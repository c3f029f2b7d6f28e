// The SQL helpers on the fake host. This file is copied into a new JavaScript project.

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { runInNewContext } from 'node:vm';

import { plugin, sql } from './vendor/aedile-plugin/aedile.js';
import { link, sdkFile } from './vendor/aedile-plugin/bundle.mjs';
import { FakeHost } from './vendor/aedile-plugin/testing.mjs';

const INVALID = { name: 'SqlError', kind: 'invalid-argument', temporary: false };
const db = sql.database('app');

function setUp() {
  const host = new FakeHost('job');
  return { host, fake: host.addDatabase('app') };
}

/** A result of one row. @param {string[]} names @param {object[]} fields */
const resultOf = (names, fields) => ({ columns: names.map((name) => ({ name, typeName: '' })), rows: [fields], changed: 0n });

test('a repeat returns the same types', () => {
  const { host, fake } = setUp();
  const json = { $type: [2n ** 70n, 0.1, 1e300, sql.decimal('0.12345678901234567891'), '1"2\\'] };
  const row = { none: null, flag: true, small: -1, big: 2n ** 53n, at: new Date(5), bytes: Uint8Array.of(255), json };
  fake.answer('DELETE', { rows: [row], changed: 1 });
  for (const redundant of [false, true]) {
    const outcome = host.tick(() => db.once('key', (tx) => [tx.query('DELETE … RETURNING *'), undefined, NaN]));
    assert.deepEqual(outcome, { value: [[row], undefined, NaN], redundant });
    assert.equal(outcome.value[0].changed, 1);
  }
  assert.equal(fake.committed.length, 1);
});

test('a timestamp keeps its type and microseconds until it is changed', () => {
  const { host } = setUp();
  const field = { tag: 'date-time', val: '2027-01-31T23:59:59.999999' };
  let sent;
  host.functions.sql.query = (_name, _text, values) => {
    sent = values;
    return resultOf(['at'], [field]);
  };
  const read = () => host.tick(() => db.transaction((tx) => tx.query('SELECT')[0].at, { once: 'key' }));
  const [first, repeated, changed] = [read(), read(), read()];
  changed.setUTCFullYear(2028);
  db.query('SELECT', first, repeated, changed);
  assert.deepEqual(sent, [field, field, { tag: 'instant', val: '2028-01-31T23:59:59.999Z' }]);
  assert.equal(JSON.stringify(first), `"${field.val}"`);
});

test('an async function decides when it settles', async () => {
  const { host, fake } = setUp();
  /** @param {sql.Transaction} tx */
  async function body(tx) {
    tx.execute('UPDATE');
    await setImmediate();
    assert.deepEqual(fake.committed, []);
    return tx.execute('INSERT');
  }
  fake.fail('INSERT', 'conflict', { sqlstate: '40001', code: 1213 });
  await assert.rejects(db.transaction(body), { kind: 'conflict', sqlstate: '40001', code: 1213, temporary: true });
  for (const redundant of [false, true]) {
    assert.equal(await host.tick(() => db.once('key', body).then((outcome) => outcome.redundant)), redundant);
  }
  assert.equal(fake.committed.length, 2);
});

test('every kind of failure rolls back', () => {
  const { fake } = setUp();
  fake.fail('INSERT', 'constraint');
  for (const [then, expected] of [
    [() => BigInt(0.5), RangeError],
    [(tx) => assert.throws(() => tx.execute('INSERT')), { kind: 'constraint' }],
    [(tx) => assert.throws(() => tx.execute('DELETE', undefined)), INVALID],
    [() => assert.throws(() => db.transaction(() => {})), INVALID],
    [() => new Map(), INVALID],
    [() => 'x'.repeat(20_000), INVALID],
  ]) {
    assert.throws(() => db.once('key', (tx) => [tx.execute('UPDATE'), then(tx)]), expected);
  }
  assert.deepEqual([fake.statements.length, fake.committed], [7, []]);
  db.once('key', () => {});
  assert.equal(fake.keys.get('key').length, 0);
});

test('a missing key is not taken for none', () => {
  setUp();
  for (const options of [{ once: undefined }, { once: '' }, { key: 'a' }, 'a', null]) {
    assert.throws(() => db.transaction(assert.fail, options), INVALID);
  }
  assert.throws(() => db.once(undefined, assert.fail), INVALID);
});

test('an ended transaction cannot join the next', () => {
  const { fake } = setUp();
  const ended = db.transaction((tx) => tx);
  assert.throws(() => db.transaction(() => ended.execute('UPDATE')), INVALID);
  assert.deepEqual(fake.statements, []);
});

test('no field is lost', () => {
  const names = ['a', 'a', 'a_2', '__proto__'];
  setUp().host.functions.sql.query = () => resultOf(names, names.map((_name, val) => ({ tag: 'real', val })));
  assert.equal(JSON.stringify(db.query('SELECT')), '[{"a":0,"a_3":1,"a_2":2,"__proto__":3}]');
});

test('results of other host functions, which come from another realm, are values too', () => {
  const { host, fake } = setUp();
  const [foreign, own] = [runInNewContext('[Uint8Array.of(1), { id: [2] }]'), [Uint8Array.of(1), { id: [2] }]];
  db.query('SELECT', ...foreign);
  host.tick(() => db.once('key', () => foreign));
  assert.deepEqual([fake.statements[0].parameters, db.once('key', assert.fail).value], [own, own]);
});

test('doubtful parameters are refused', () => {
  setUp();
  for (const value of [undefined, NaN, 2 ** 53, new Date(NaN), '\ud800', new Set(), [undefined], { at: new Date(NaN) }]) {
    assert.throws(() => db.query('SELECT', value), INVALID);
  }
});

test('names and lists follow the dialect', () => {
  const { fake } = setUp();
  for (const [dialect, ...expected] of [['postgres', '"a.b"."c""`"', '$2, $3'], ['mysql', '`a.b`.`c"```', '?, ?']]) {
    fake.dialect = dialect;
    assert.deepEqual([db.quote('a.b', 'c"`'), db.placeholders([7, 8], 2)], expected);
  }
  for (const parts of [[], ['a', ''], ['a\0']]) assert.throws(() => db.quote(...parts), INVALID);
  assert.throws(() => db.placeholders([]), INVALID);
});

test('only a temporary error is retried', () => {
  const job = plugin({ configure: () => ({}), tick: () => db.autocommit('VACUUM') });
  for (const [kind, tag] of [['conflict', 'retry'], ['outcome-unknown', 'retry'], ['statement', 'reject']]) {
    setUp().fake.fail('VACUUM', kind);
    assert.throws(job.tick, { tag });
  }
});

test('a transaction reads without the grant to query', async () => {
  const { code } = await link(`export { sql } from ${sdkFile('aedile.js')};`, ['sql.execute'], 'deployment');
  const built = (await import(`data:text/javascript,${encodeURIComponent(code)}`)).sql.database('app');
  setUp().fake.answer('SELECT', { rows: [{ id: 1 }] });
  assert.throws(() => built.query('SELECT'), { kind: 'denied' });
  assert.deepEqual(built.transaction((tx) => tx.query('SELECT')), [{ id: 1 }]);
});

test('a plugin without SQL contains none of it', async () => {
  const { code } = await link(`export { plugin, state } from ${sdkFile('aedile.js')};`, ['state'], 'deployment');
  assert.doesNotMatch(code, /\bsql\b/);
});
