// The SQL guest in JavaScript. tests/sql.rs describes the cases.

import { idle, plugin, report, run, sql } from '../../../../sdk/js/aedile.js';

const db = sql.database('app');
const AT = 1_800_000_000_123;

/** @param {unknown[]} actual @param {unknown[]} expected */
function expect(actual, expected) {
  if (expected.some((value, index) => value !== actual[index])) throw new Error(`${actual} is not ${expected}`);
}

/** @type {Record<string, () => string | Promise<string>>} */
const cases = {
  copy() {
    const table = db.quote('public', 'all "types"');
    const [row] = db.query(`SELECT * FROM ${table}`);
    expect([row.nothing, row.flag, row.least, row.small, row.ratio], [null, true, -(2n ** 63n), -7, 0.1]);
    expect([row.price, row.label, ...row.bytes], ['12345678901234567890.50', 'straße 😀', 0, 255]);
    expect([row.at.getTime(), row.naive.getTime(), row.day.getUTCDate()], [AT, AT, 15]);
    expect([row.bytes instanceof Uint8Array], [true]);
    expect(row.document.a, [2n ** 64n + 1n, 0.1]);

    const [echo] = db.query('SELECT $1::timestamptz AS a, $2::numeric AS a', new Date(AT), 2n ** 70n);
    expect([echo.a.getTime(), BigInt(echo.a_2)], [AT, 2n ** 70n]);

    const values = Object.values(row);
    const insert = `INSERT INTO ${table} VALUES (${db.placeholders(values)})`;
    return `copied ${db.transaction((tx) => tx.execute(insert, ...values))}`;
  },
  async charge() {
    const { value, redundant } = await db.once('charge', async (tx) => {
      await new Promise((resolve) => setTimeout(resolve, 1));
      return tx.query('UPDATE account SET credit = credit - $1 RETURNING credit', 1);
    });
    expect([value[0].credit], ['9.50']);
    return `redundant ${redundant}`;
  },
  overdraw() {
    const update = 'UPDATE account SET credit = $1';
    try {
      return String(db.transaction((tx) => tx.execute(update, 0) + tx.execute(update, -1)));
    } catch (error) {
      if (!(error instanceof sql.SqlError)) throw error;
      expect([error.kind, error.temporary], ['constraint', false]);
      return String(error.sqlstate);
    }
  },
};

export const maintenance = plugin({
  configure: () => ({}),
  async tick() {
    const text = JSON.parse(run.input() ?? 'null');
    if (text === null) return idle();
    return report((await cases[text]?.()) ?? `changed ${db.autocommit(text).changed}`, 0n);
  },
});
