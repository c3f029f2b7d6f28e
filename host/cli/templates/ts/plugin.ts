// {{name}}: counts the keys that begin with a prefix, and records each change.
//
// This starter shows configuration, a metric, state that survives failover, and
// idempotent writes. The default prefix `/` matches PicoMQ's stream names.

import type { Report } from './vendor/aedile-plugin/aedile.js';
import { each, fields, getJson, idle, metrics, plugin, report, setJson, state } from './vendor/aedile-plugin/aedile.js';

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
  const page = (after: string | undefined, limit: number) => state.kvKeys(prefix, after, limit);
  let keys = 0;
  for (const _ of each(page, (key) => key)) keys += 1;
  metrics.gauge('keys', keys);
  // Persist the count under the plugin's own prefix. Skip unchanged values, because every
  // write appends to the metadata log.
  if (getJson('keys') === keys) return idle();
  setJson('keys', keys);
  return report(`${keys} keys begin with ${prefix}`, 1n);
}

export const maintenance = plugin({ configure, tick });
