// Runs the case that its input names. Without a name, it lists them. tests/mistakes.rs has the rules.

import { Reject, idle, plugin, report, run, sql } from '../../../../sdk/js/aedile.js';

const db = sql.database('app');
const INSERT = 'INSERT INTO notes VALUES (1)';
const HOUR = 3_600_000;
/** Longer than a tick waits for a timer that no promise depends on. */
const LONG = 1200;
const DAY = await Promise.resolve(new Date('2027-01-05T02:00:00Z'));

/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** @returns {never} */
function raise() {
  throw new Reject('lost');
}

async function fail() {
  raise();
}

/** @param {unknown} actual @param {unknown} expected */
function expect(actual, expected) {
  if (actual !== expected) throw new Error(`${actual} is not ${expected}`);
}

class Mailer {
  static async open() { raise(); }
  async send() { raise(); }
  async #send(step = 1) { if (step > 0) raise(); }
  sendPrivately() { this.#send(); }
}

class Subclass extends Promise {}

/** Each must fail the tick with the error of `raise`. @type {Record<string, () => unknown>} */
const lost = {
  each: () => [1, 2].forEach(async () => { await null; raise(); }),
  async beforeTheEnd() { fail(); await sleep(1); },
  afterTheEnd: () => [1].forEach(async () => { await sleep(LONG); raise(); }),
  chain: () => void sleep(LONG).then(raise),
  afterFinally: () => void sleep(LONG).finally(raise),
  returned: () => void (async () => fail())(),
  branch() { const failed = fail(); failed.catch(() => {}); failed.then(() => {}); },
  constructed: () => void new Promise((_resolve, reject) => reject(new Reject('lost'))),
  executor: () => void new Promise(raise),
  resolved: () => void Promise.resolve(fail()),
  all: () => void Promise.all([fail()]),
  subclass: () => void Subclass.reject(new Reject('lost')),
  parameter: () => void (async (value = raise()) => value)(),
  method: () => void new Mailer().send(),
  staticMethod: () => void Mailer.open(),
  privateMethod: () => new Mailer().sendPrivately(),
  objectMethod: () => void { async send() { raise(); } }.send(),
  recursion: () => (async function again(left) { if (left > 0) again(left - 1); else raise(); })(1),
  generator: () => void (async function* () { yield raise(); })().next(),
  timer: () => void setTimeout(raise, 1),
  asyncTimer: () => void setTimeout(fail, 1),
  awaitedTimer: () => new Promise(() => setTimeout(raise, 1)),
  interval: () => new Promise(() => setInterval(raise, 1)),
  microtask: () => queueMicrotask(raise),
  listener() {
    const controller = new AbortController();
    controller.signal.addEventListener('abort', raise);
    controller.abort();
  },
};

/** Each must fail the tick, and commit nothing. @type {Record<string, () => unknown>} */
const refused = {
  transaction: () => void db.transaction(async (tx) => tx.execute(INSERT)),
  async finishedTransaction() { db.once('key', async (tx) => tx.execute(INSERT)); await sleep(1); },
  openTransaction: () => [1].forEach(async () => { await db.transaction((tx) => sleep(1).then(() => tx.execute(INSERT))); }),
  lateTransaction: () => void setTimeout(() => db.transaction(async (tx) => tx.execute(INSERT))),
  zone: () => DAY.toLocaleDateString(undefined, { timeZone: 'America/New_York' }),
  dateLocale: () => DAY.toLocaleString('en-CA'),
  timeOption: () => DAY.toLocaleTimeString([], { hour12: false }),
  number: () => (1234.5).toLocaleString('de'),
  bigint: () => 1234n.toLocaleString('de'),
  array: () => [1234.5].toLocaleString('de'),
  typedArray: () => Uint16Array.of(1234).toLocaleString('de'),
  comparison: () => 'a2'.localeCompare('a10', undefined, { numeric: true }),
  casing: () => 'i'.toLocaleUpperCase('tr'),
  intl: () => new Intl.DateTimeFormat('en', { timeZone: 'Asia/Tokyo' }).format(DAY),
  temporal: () => globalThis.Temporal.Now.plainDateISO('Asia/Tokyo'),
};

/** Each must succeed. @type {Record<string, () => unknown>} */
const ordinary = {
  paused: () => run.pause(`after ${run.totals().done} items`),
  async caught() { try { await fail(); } catch { /* It is handled. */ } },
  async handledLater() { const failed = fail(); await sleep(1); await failed.catch(() => {}); },
  handledAfterTheEnd() { const failed = fail(); sleep(1).then(() => failed).catch(() => {}); },
  allSettled: () => Promise.allSettled([fail(), sleep(1).then(raise)]),
  any: () => Promise.any([fail(), sleep(1)]),
  twoFailures: () => Promise.all([fail(), fail()]).catch(() => {}),
  race: () => Promise.race([sleep(1), sleep(2).then(raise), sleep(HOUR).then(raise)]),
  leftTimers() { setTimeout(raise, HOUR); setInterval(() => {}, 1); },
  clearedTimer: () => clearTimeout(setTimeout(raise, 1)),
  removedListener() {
    const controller = new AbortController();
    controller.signal.addEventListener('abort', raise);
    controller.signal.removeEventListener('abort', raise);
    controller.abort();
  },
  async iteration() {
    try { for await (const value of (async function* () { yield fail(); })()) expect(value, 0); } catch { /* It is handled. */ }
  },
  stream: () => new ReadableStream({ async pull() { raise(); } }).getReader().read().catch(() => {}),
  async order() {
    const steps = [];
    const awaiting = (async () => { await Promise.resolve(); steps.push('await'); })();
    await Promise.all([awaiting, Promise.resolve().then(() => steps.push('then'))]);
    expect(steps.join(), 'await,then');
  },
  identities() {
    const named = async (value) => value;
    expect([named.name, named.length, named.constructor.name].join(), 'named,1,AsyncFunction');
    expect(named().constructor, Promise);
    expect(Subclass.resolve().then() instanceof Subclass, true);
  },
  async transactionAwaitedLater() {
    const pending = db.transaction(async (tx) => tx.query('SELECT 1'));
    await sleep(1);
    await pending;
  },
  failedTransaction: () => db.transaction(fail).catch(() => {}),
  withoutLocale: () => [DAY.toLocaleString(), DAY.toLocaleDateString([], { timeZone: 'UTC' }), 'a'.localeCompare('b')],
  commonCasing: () => expect('I'.toLocaleLowerCase('en-US'), 'i'),
};

export const cases = { lost, refused, ordinary };

export const maintenance = plugin({
  configure: () => ({}),
  tick() {
    const input = JSON.parse(run.input() ?? 'null');
    if (input === null) return idle();
    const [group, name] = input.split('.');
    if (name === undefined) return report(Object.keys(cases[group]).join(' '), 1n);
    const result = cases[group][name]();
    return result instanceof Promise ? result.then(() => report('done', 1n)) : report('done', 1n);
  },
});
