// The node's secrets, and the health of the cluster's jobs.

import { callError, page } from './calls.mjs';

/** @type {import('./calls.mjs').Part} */
export const clusterFunctions = (host) => ({
  secrets: {
    get(name) {
      if (!host.secrets.has(name)) throw callError('not-configured', `the secret ${name} is not listed; add it to host.secrets`);
      return host.secrets.get(name);
    },
  },
  health: {
    jobs: (after, limit) => page(host.jobs.keys(), '', after, limit).map((name) => structuredClone(host.jobs.get(name))),
  },
});
