// {{name}}: a reminder that counts down the days until a task is due.
//
// This starter shows configuration, a metric, state that survives a restart or a
// failover, and a write that is safe to repeat.

import type { Report } from './vendor/aedile-plugin/aedile.js';
import { fields, getJson, job, metrics, plugin, report, setJson } from './vendor/aedile-plugin/aedile.js';

const DAY_MS = 24 * 60 * 60 * 1000;

interface Config {
  task: string;
  days: number;
}

// The plugin's configuration. Unknown keys are rejected.
function configure(json: string): Config {
  const { task, days } = fields(json, {
    task: { text: true, or: 'Rotate the API keys' },
    days: { number: [1, 3650], or: 90 },
  });
  return { task, days };
}

function tick({ task, days }: Config): Report {
  const now = Number(job.now());
  // Nothing stays in memory between ticks, so the start is kept in a key. It is written
  // only if it is missing, so a repeated tick does not restart the countdown.
  const stored = getJson('started');
  if (stored === undefined) setJson('started', now);
  const started = Number(stored ?? now);

  const left = days - Math.floor(Math.max(now - started, 0) / DAY_MS);
  metrics.gauge('days_left', left);
  const status = left > 0 ? `due in ${left} days` : 'due now';
  return report(`${task}: ${status}`, 1n);
}

export const maintenance = plugin({ configure, tick });
