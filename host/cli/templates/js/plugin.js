// {{name}}: counts the keys that begin with a prefix, and records each change.
//
// This starter shows configuration, a metric, state that survives failover, and
// idempotent writes. The default prefix `/` matches PicoMQ's stream names.

import { each, fields, getJson, idle, metrics, plugin, report, setJson, state } from './vendor/aedile-plugin/aedile.js';

// The plugin's configuration. Unknown keys are rejected.
function configure(json) {
  const config = fields(json, { prefix: { text: true, or: '/' } });
  if (config.prefix === '') throw new Error('configuration: prefix must not be empty');
  return config;
}

function tick({ prefix }) {
  let keys = 0;
  for (const _ of each((after, limit) => state.kvKeys(prefix, after, limit), (key) => key)) keys += 1;
  metrics.gauge('keys', keys);
  // Persist the count under the plugin's own prefix. Skip unchanged values, because every
  // write appends to the metadata log.
  if (getJson('keys') === keys) return idle();
  setJson('keys', keys);
  return report(`${keys} keys begin with ${prefix}`, 1n);
}

export const maintenance = plugin({ configure, tick });
