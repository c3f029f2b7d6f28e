// {{name}}: counts the keys that begin with a prefix, and records each change.
//
// This starter shows configuration, a metric, state that survives failover, and
// idempotent writes. The default prefix `/` matches PicoMQ's stream names.

import type { Report } from 'aedile:maintenance/maintenance@0.1.0';
import { gauge } from 'aedile:maintenance/metrics@0.1.0';
import { kvKeys } from 'aedile:maintenance/state@0.1.0';

import { each, fields, idle, ownKey, plugin, report } from './vendor/aedile-plugin/index.js';
import * as kv from './vendor/aedile-plugin/kv.js';

interface Config {
  prefix: string;
}

// The plugin's configuration. Unknown keys are rejected.
function configure(json: string): Config {
  const { prefix } = fields(json, { prefix: { text: true, or: '/' } });
  if (prefix === '') throw new Error('configuration: prefix must not be empty');
  return { prefix };
}

function tick({ prefix }: Config): Report {
  const page = (after: string | undefined, limit: number) => kvKeys(prefix, after, limit);
  let keys = 0n;
  for (const _ of each(page, (key) => key)) keys += 1n;
  gauge('keys', Number(keys));
  // Persist the count under the plugin's own prefix. Skip unchanged values, because every
  // write appends to the metadata log.
  const note = ownKey('keys');
  if (kv.get(note) === `${keys}`) return idle();
  kv.put(note, `${keys}`);
  return report(`${keys} keys begin with ${prefix}`, 1n);
}

export const maintenance = plugin({ configure, tick });
