// Finds out whether a project uses `run.current`, `run.currentTrigger` or `job.random`.
//
// They need no grant, so the manifest does not say. Nodes before 0.1.4 refuse a module
// that imports them, so the build leaves them out unless the source names one.

import { existsSync, readFileSync } from 'node:fs';

import { bundler, exportPlugin, link } from './bundle.mjs';
import { CURRENT_RUN } from './wit.mjs';

const USES = [
  /\brun\??\.current\b/,
  /\bcurrent\(\s*\)/,
  /\bcurrent\b[^{}]*}\s*(from\s*['"]aedile:|=\s*(\w+\.)?run\b)/,
  /\bcurrentTrigger\b|\bjob\??\.random\b/,
  /\brandom\b[^{}]*}\s*(from\s*['"]aedile:|=\s*(\w+\.)?job\b)/,
];

/** A package's file counts only if it uses the SDK. @param {string} path */
function namesIt(path) {
  const text = readFileSync(path, 'utf8');
  const isUnrelated = path.includes('node_modules/') && !text.includes('aedile');
  return !isUnrelated && USES.some((use) => use.test(text));
}

/**
 * Whether the plugin in a file names one of the functions. Its imports count if there is a bundler.
 * @param {string} source
 * @param {string[]} grants
 * @returns {Promise<boolean>}
 */
export async function usesCurrentRun(source, grants) {
  if (!bundler()) return namesIt(source);
  const { inputs } = await link(exportPlugin(source), [...grants, CURRENT_RUN], 'deployment');
  // Generated modules have no file.
  return Object.keys(inputs).filter(existsSync).some(namesIt);
}
