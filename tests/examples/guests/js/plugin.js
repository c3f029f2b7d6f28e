// The contract guest in JavaScript. tests/contract.rs describes the cases.

import * as bucket from 'aedile:maintenance/bucket@0.1.0';
import { expireReservations } from 'aedile:maintenance/commands@0.1.0';
import { send } from 'aedile:maintenance/http@0.1.0';
import { count } from 'aedile:maintenance/labeled-metrics@0.1.0';
import { log } from 'aedile:maintenance/logging@0.1.0';
import * as streams from 'aedile:maintenance/streams@0.1.0';
import * as uploads from 'aedile:maintenance/uploads@0.1.0';
import * as versions from 'aedile:maintenance/versions@0.1.0';

import { Reject, Retry, fields, getJson, plugin, report, run } from '../../../../sdk/js/aedile.js';

const crash = () => [][0].boom;
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

const cases = {
  retry() {
    throw new Retry('later', 1500);
  },
  reject() {
    throw new Reject('never');
  },
  crash() {
    console.log('before');
    crash();
  },
  'crash-later': () => sleep(1).then(crash),
  print() {
    console.log('straße', 1);
    log('error', 'logged');
    console.warn('warning');
    console.info('last');
  },
  flood() {
    for (let line = 0; line < 1000; line++) console.log('x'.repeat(68));
    crash();
  },
  library: () => `${new Date('29 Feb 2024 UTC').toISOString().slice(0, 10)} ${(1.5).toFixed(2)}`,
  time: () => `${Math.floor(Date.now() / 1000)}`,
  random: () => `${Math.random()} ${crypto.randomUUID()}`,
  nap: () => sleep(50),
  sleep: () => sleep(3_600_000),
  run() {
    const { id, trigger, scheduledAt } = run.current();
    return `${id} ${trigger} ${scheduledAt ?? -1}`;
  },
  'host-error': () => void expireReservations(),
  'caught-error'() {
    try {
      expireReservations();
    } catch (error) {
      console.log(error);
      return `${error}; ${error.message}; ${error.payload.tag}`;
    }
  },
  bucket() {
    if (!bucket.get('file', 0n, 100)) bucket.put('file', Uint8Array.of(0, 255));
  },
  capabilities() {
    count('calls', [{ name: 'a', value: 'b' }], 1n);
    const kind = (call, ...args) => {
      try {
        call(...args);
      } catch (error) {
        return error.payload?.kind ?? error;
      }
    };
    const body = new Uint8Array();
    return [
      kind(streams.extents, 0n, undefined, 1),
      kind(streams.delete, ['/name']),
      kind(bucket.delete, 'file'),
      kind(send, { method: 'GET', url: 'http://127.0.0.1/', headers: [], body, timeoutMs: 0 }),
      kind(uploads.scan, undefined, 1),
      kind(versions.scan, undefined, 1),
    ].join(' ');
  },
  ungranted: () => getJson('key'),
  outside: () => bucket.put('../file', new Uint8Array()),
};

export const maintenance = plugin({
  configure(json) {
    const config = fields(json, { case: { text: true }, top: { number: [1, 100] } });
    if (config.case === 'crash-in-configure') crash();
    return config.case;
  },
  tick(name) {
    const done = (summary) => report(summary ?? 'ok', 0n);
    const result = cases[name]?.();
    return result instanceof Promise ? result.then(done) : done(result);
  },
});
