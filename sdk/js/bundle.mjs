// Joins a plugin, the packages that it imports and `fetch` into one file.

import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { SourceMap, createRequire } from 'node:module';
import { join, resolve } from 'node:path';
import { cwd } from 'node:process';
import { fileURLToPath } from 'node:url';

import { instrument } from './instrument.mjs';
import { functionsOf, grantOf } from './wit.mjs';

/** @typedef {'deployment' | 'development'} Purpose */
/** @typedef {{code: string, places: string[]}} Bundle The text, and the origin of each line. */
/** @typedef {Record<string, {imports: {path: string, kind: string, original?: string}[]}>} Inputs */

/** The namespace of generated modules. Stack traces leave it out. */
const GENERATED = 'aedile-plugin';
const [ENTRY, SETUP] = ['aedile:entry', 'aedile:setup'];

/** The statement that installs `fetch`. It must precede the imports of packages. */
export const IMPORT_SETUP = `import '${SETUP}';`;

/** The quoted path of one of the SDK's files. @param {string} name */
export const sdkFile = (name) => JSON.stringify(fileURLToPath(new URL(name, import.meta.url)));

/** The statement that exports the plugin in a file. @param {string} source */
export const exportPlugin = (source) => `export { maintenance } from ${JSON.stringify(resolve(source))};`;

/** The project's bundler, if it has one. */
export function bundler() {
  const require = createRequire(resolve('package.json'));
  try {
    require.resolve('esbuild');
  } catch {
    return undefined;
  }
  return require('esbuild');
}

/**
 * The functions of an interface, each with the grant that it lacks, if any.
 * @param {string} specifier
 * @param {string[]} grants
 */
async function functionsIn(specifier, grants) {
  const [, part] = specifier.split(/[/@]/);
  return (await functionsOf(part)).map(({ kebab, name }) => {
    const grant = grantOf(part, kebab);
    return { name, lacks: grant && !grants.includes(grant) ? grant : undefined };
  });
}

/** Whether the module's world has an interface. @param {string} specifier @param {string[]} grants */
export const isGranted = async (specifier, grants) => (await functionsIn(specifier, grants)).some(({ lacks }) => !lacks);

/**
 * The source of the module that stands for an interface. The SDK imports every function, so there
 * one without a grant throws. For anyone else it is missing, which fails the build.
 * @param {string} specifier
 * @param {'sdk' | 'author'} importer
 * @param {string[]} grants
 * @param {Purpose} purpose
 */
async function wrapped(specifier, importer, grants, purpose) {
  const exports = (await functionsIn(specifier, grants)).map(({ name, lacks }) => {
    /** @param {string} body */
    const define = (body) => `function _${name}(...args) { ${body}; } export { _${name} as ${name} };`;
    if (lacks) {
      const message = `'the manifest does not ask for the grant ${lacks}'`;
      const error = `Object.assign(new Error(${message}), { missingGrant: '${lacks}', payload: { kind: 'denied', message: ${message} } })`;
      return importer === 'sdk' ? define(`throw ${error}`) : '';
    }
    const holdsSource = purpose === 'development' && specifier.includes('/job@') && name === 'config';
    const call = holdsSource ? 'JSON.parse($config()).config' : `callHost($${name}, args)`;
    return `import { ${name} as $${name} } from '${specifier}'; ${define(`return ${call}`)}`;
  });
  return [`import { callHost } from ${sdkFile('errors.js')};`, ...exports].join('\n');
}

/** @param {string[]} grants */
function setup(grants) {
  const install = `import { installWith } from ${sdkFile('fetch.js')};`;
  if (!grants.includes('http.send')) return `${install} installWith();`;
  return `${install} import { callHost } from ${sdkFile('errors.js')};
    import { exchange } from 'aedile:maintenance/http@0.1.0';
    installWith((request, options) => callHost(exchange, [request, options]));`;
}

/**
 * An esbuild plugin that supplies the generated modules. Only they import the host directly.
 * @param {Map<string, string>} modules Sources by specifier.
 * @param {string[]} grants
 * @param {Purpose} purpose
 */
function generate(modules, grants, purpose) {
  /** @param {{path: string, importer: string, namespace: string, resolveDir: string, kind: string}} request */
  async function redirect({ path, importer, namespace, resolveDir, kind }) {
    if (modules.has(path) && kind !== 'require-call') {
      return importer === path ? { path, external: true } : { path, namespace: GENERATED };
    }
    if (namespace === GENERATED || !path.startsWith('aedile:maintenance/')) return undefined;
    if (resolveDir && existsSync(join(resolveDir, 'aedile.js'))) return { path, namespace: GENERATED, suffix: '?sdk' };
    return (await isGranted(path, grants)) ? { path, namespace: GENERATED } : undefined;
  }
  /** @param {{path: string, suffix: string}} request */
  async function load({ path, suffix }) {
    const contents = modules.get(path) ?? (await wrapped(path, suffix ? 'sdk' : 'author', grants, purpose));
    return { contents, resolveDir: cwd() };
  }
  return {
    name: GENERATED,
    /** @param {Record<string, Function>} build */
    setup(build) {
      build.onResolve({ filter: /^[^./]/ }, redirect);
      build.onLoad({ filter: /./, namespace: GENERATED }, load);
    },
  };
}

/**
 * Bundles a module that is given as text.
 * @param {string} entry
 * @param {string[]} grants
 * @param {Purpose} purpose
 * @param {{format?: 'esm' | 'cjs' | 'iife', external?: string[]}} [options] `external` lists packages to leave out.
 * @returns {Promise<Bundle & {inputs: Inputs}>}
 */
export async function link(entry, grants, purpose, { format = 'esm', external = [] } = {}) {
  const modules = new Map([[ENTRY, entry], [SETUP, setup(grants)]]);
  for (const name of external) {
    // Imported directly, the package would get Node's rule that `default` is the whole module.
    modules.set(name, `export * from ${JSON.stringify(name)}; export { default } from ${JSON.stringify(name)};`);
  }
  const { outputFiles: [map, { text: code }], metafile } = await bundler().build({
    entryPoints: [ENTRY],
    outfile: resolve('bundle.js'),
    bundle: true,
    format,
    platform: 'browser',
    external: ['aedile:*', 'wasi:*'],
    plugins: [generate(modules, grants, purpose)],
    sourcemap: 'external',
    sourcesContent: false,
    metafile: true,
    write: false,
    logLevel: 'silent',
  });
  const sources = new SourceMap(JSON.parse(map.text));
  const places = code.split('\n').map((/** @type {string} */ text, /** @type {number} */ line) => {
    const found = sources.findEntry(line, text.length);
    return 'originalSource' in found ? `${found.originalSource}:${found.originalLine + 1}` : '';
  });
  return { code, places, inputs: metafile.inputs };
}

/**
 * Makes a bundle the whole source of a module: instrumented, and preceded by `prelude.js`.
 * @param {Bundle} bundle
 * @returns {Promise<Bundle>}
 */
export async function withPrelude({ code, places }) {
  const prelude = await link(`import ${sdkFile('prelude.js')};`, [], 'deployment', { format: 'iife' });
  return { code: `${prelude.code}\n${instrument(code)}`, places: prelude.places.concat(places) };
}

/**
 * Writes a bundle into a folder, with the table that locates its errors, and returns its path.
 * @param {Bundle} bundle
 * @param {string} folder
 */
export async function write({ code, places }, folder) {
  const path = join(folder, 'bundle.js');
  await writeFile(path, `${code}\nglobalThis.aedileSourceLines = ${JSON.stringify(places)};\n`);
  return path;
}

/**
 * Bundles a plugin into a folder, and returns the bundle's path.
 * @param {string} source
 * @param {string} folder
 * @param {string[]} grants
 * @returns {Promise<string | undefined>} Undefined if the project has no bundler.
 */
export async function bundle(source, folder, grants) {
  if (!bundler()) {
    console.error('build: packages, fetch and aedile.js are unavailable until you run `npm install -D esbuild`');
    return undefined;
  }
  const linked = await link(IMPORT_SETUP + exportPlugin(source), grants, 'deployment');
  return write(await withPrelude(linked), folder);
}
