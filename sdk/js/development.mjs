// Splits a project into its own source and what it imports, for `aedile plugin dev`.

import { createHash } from 'node:crypto';
import { readFile, readdir, stat } from 'node:fs/promises';

import { IMPORT_SETUP, exportPlugin, isGranted, link, sdkFile, withPrelude } from './bundle.mjs';
import { instrument } from './instrument.mjs';

const WIT = new URL('wit/', import.meta.url);

/** The source cannot run in an interpreter. */
export class NeedsFullBuild extends Error {}

/**
 * The installed packages that the project's own files import.
 * @param {import('./bundle.mjs').Inputs} inputs
 */
function packagesOf(inputs) {
  /** @param {string} path */
  const isInstalled = (path) => path.includes('node_modules/');
  const imports = Object.entries(inputs).flatMap(([file, input]) => (isInstalled(file) ? [] : input.imports));
  const installed = imports.filter(({ path, kind }) => kind === 'import-statement' && isInstalled(path));
  return [...new Set(installed.map(({ original }) => original ?? ''))].filter((name) => /^[@\w]/.test(name));
}

/**
 * The entry of an interpreter that has these packages and every granted interface.
 * @param {string[]} packages
 * @param {string[]} grants
 */
async function interpreterEntry(packages, grants) {
  const names = [...packages];
  const world = await readFile(new URL('world.wit', WIT), 'utf8');
  for (const [, part] of world.matchAll(/^\s*import ([a-z-]+);/gm)) {
    const specifier = `aedile:maintenance/${part}@0.1.0`;
    if (await isGranted(specifier, grants)) names.push(specifier);
  }
  const quoted = names.map((name) => JSON.stringify(name));
  return `${IMPORT_SETUP}
    import { config } from 'aedile:maintenance/job@0.1.0';
    import { interpreter } from ${sdkFile('interpreter.js')};
    ${quoted.map((name, index) => `import * as m${index} from ${name};`).join('\n')}
    export const maintenance = interpreter(config, { ${quoted.map((name, index) => `${name}: m${index}`)} });`;
}

/**
 * Bundles the project's own code, and an interpreter for it.
 * @param {string} file
 * @param {string[]} grants
 */
export async function split(file, grants) {
  // This reports the same errors as a full build, such as a name that a package does not export.
  const external = packagesOf((await link(exportPlugin(file), grants, 'deployment')).inputs);
  try {
    const { code, places } = await link(exportPlugin(file), grants, 'development', { format: 'cjs', external });
    const interpreter = await link(await interpreterEntry(external, grants), grants, 'development');
    return { source: { code: instrument(code), places }, interpreter: await withPrelude(interpreter) };
  } catch (/** @type {any} */ error) {
    throw new NeedsFullBuild(error.errors?.[0]?.text ?? error.message, { cause: error });
  }
}

/**
 * A digest of what goes into the interpreter.
 * @param {import('./bundle.mjs').Bundle} interpreter
 * @param {string} manifest
 * @param {string} compiler The URL of its main file.
 */
export async function fingerprint({ code, places }, manifest, compiler) {
  const installed = (await stat(new URL(compiler))).ctimeMs;
  const hash = createHash('sha256').update(JSON.stringify([code, places, manifest, installed]));
  const definitions = (await readdir(WIT)).filter((name) => name.endsWith('.wit')).sort();
  for (const name of ['../build.mjs', '../grants.mjs', '../wit.mjs', ...definitions]) hash.update(await readFile(new URL(name, WIT)));
  return hash.digest('hex');
}
