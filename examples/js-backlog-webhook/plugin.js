// Calls a webhook when the deletion backlog crosses a threshold.

import { Reject, Retry, fields, getJson, idle, plugin, report, setJson, state } from '../../sdk/js/aedile.js';

/** @typedef {{ url: string, threshold: number }} Config */

/** @type {(json: string) => Config} */
function configure(json) {
  const { url, threshold } = fields(json, {
    url: { text: true, or: '' },
    threshold: { number: [0, 1e9], or: 10000 },
  });
  if (!/^https?:\/\/./.test(url)) throw new Error('configuration: url must be an HTTP or HTTPS URL');
  return { url, threshold };
}

/** @param {Config} config */
async function tick({ url, threshold }) {
  const backlog = Number(state.sizes().destroyed);
  const status = backlog > threshold ? 'firing' : 'resolved';
  const last = getJson('delivered') ?? { sequence: 0, status: 'resolved' };
  if (status === last.status) return idle();

  const event = { sequence: last.sequence + 1, status };
  const text = `${status}: ${backlog} objects await deletion (threshold ${threshold})`;
  const response = await fetch(url, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ ...event, backlog, text }),
  });
  const failure = `the webhook returned HTTP ${response.status}`;
  if (response.status >= 500 || [408, 429].includes(response.status)) throw new Retry(failure);
  if (response.status >= 300) throw new Reject(`${failure}; check its URL and credentials`);

  // Recorded after sending: a crash in between repeats the event instead of losing it.
  setJson('delivered', event);
  return report(text, 1n);
}

export const maintenance = plugin({ configure, tick });
