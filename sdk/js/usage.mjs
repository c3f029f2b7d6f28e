// Finds out whether a project uses `run.current`, `run.currentTrigger`, `job.random`, or a later function of `run`.
//
// They need no grant, so the manifest does not say. Older nodes refuse a module
// that imports them, so the build leaves them out unless the source names one.

import { existsSync, readFileSync } from 'node:fs';

import { bundler, exportPlugin, link } from './bundle.mjs';
import { ON_USE } from './wit.mjs';

const CURRENT_USES = [
  /\brun\??\.current\b/,
  /\bcurrent\(\s*\)/,
  /\bcurrent\b[^{}]*}\s*(from\s*['"]aedile:|=\s*(\w+\.)?run\b)/,
  /\bcurrentTrigger\b|\bjob\??\.random\b/,
  /\brandom\b[^{}]*}\s*(from\s*['"]aedile:|=\s*(\w+\.)?job\b)/,
];

const ATTEMPT_USES = [
  /\brun\??\.(attempt|totals|pause)\b/,
  /\b(attempt|totals|pause)\b[^{}]*}\s*(from\s*['"]aedile:|=\s*(\w+\.)?run\b)/,
];

/**
 * Whether the plugin in a file has one of `uses`. Its imports count if there is a bundler, but a
 * package's file only if it uses the SDK.
 * @param {RegExp[]} uses
 * @param {string} source
 * @param {string[]} grants
 * @returns {Promise<boolean>}
 */
async function has(uses, source, grants) {
  /** @param {string} path */
  const namesIt = (path) => {
    const text = readFileSync(path, 'utf8');
    const isUnrelated = path.includes('node_modules/') && !text.includes('aedile');
    return !isUnrelated && uses.some((use) => use.test(text));
  };
  if (!bundler()) return namesIt(source);
  const { inputs } = await link(exportPlugin(source), [...grants, ...ON_USE], 'deployment');
  // Generated modules have no file.
  return Object.keys(inputs).filter(existsSync).some(namesIt);
}

/** @type {(source: string, grants: string[]) => Promise<boolean>} */
export const usesCurrentRun = (source, grants) => has(CURRENT_USES, source, grants);

/** @type {(source: string, grants: string[]) => Promise<boolean>} */
export const usesAttempt = (source, grants) => has(ATTEMPT_USES, source, grants);
