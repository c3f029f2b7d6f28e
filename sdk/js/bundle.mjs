// Joins a plugin, the packages that it imports and `fetch` into one file.

import { existsSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { SourceMap, createRequire } from 'node:module';
import { join, relative, resolve } from 'node:path';
import { cwd } from 'node:process';
import { fileURLToPath } from 'node:url';

import { functionsOf, grantOf } from './wit.mjs';

const FETCH = fileURLToPath(new URL('fetch.js', import.meta.url));

/** The project's bundler, if it has one. */
function bundler() {
  const require = createRequire(resolve('package.json'));
  try {
    require.resolve('esbuild');
  } catch {
    return undefined;
  }
  return require('esbuild');
}

/**
 * The source of a module that has all functions of an interface. Those without a grant throw.
 * @param {string} specifier
 * @param {string[]} grants
 */
async function completed(specifier, grants) {
  const [, part] = specifier.split(/[/@]/);
  const exports = (await functionsOf(part)).map(({ kebab, name }) => {
    const grant = grantOf(part, kebab);
    if (!grant || grants.includes(grant)) return `export { ${name} } from '${specifier}';`;
    const message = `'the manifest does not ask for the grant ${grant}'`;
    const error = `Object.assign(new Error(${message}), { payload: { kind: 'denied', message: ${message} } })`;
    return `function _${name}() { throw ${error}; } export { _${name} as ${name} };`;
  });
  return exports.join('\n');
}

/**
 * An esbuild plugin that lets the SDK import every interface, whichever the manifest asks for.
 * @param {string[]} grants
 */
function completeInterfaces(grants) {
  const [filter, namespace] = [/^aedile:maintenance\//, 'aedile-plugin'];
  /** @param {{path: string, resolveDir: string}} request */
  function redirect({ path, resolveDir }) {
    const fromSdk = resolveDir && existsSync(join(resolveDir, 'aedile.js'));
    return fromSdk ? { path, namespace } : undefined;
  }
  /** @param {{path: string}} request */
  const load = async ({ path }) => ({ contents: await completed(path, grants) });
  return {
    name: namespace,
    /** @param {Record<string, Function>} build */
    setup(build) {
      build.onResolve({ filter }, redirect);
      build.onLoad({ filter, namespace }, load);
    },
  };
}

/**
 * Writes the bundle into a folder, and returns its path.
 * @param {string} source
 * @param {string} folder
 * @param {string[]} grants
 * @returns {Promise<string | undefined>} Undefined if the project has no bundler.
 */
export async function bundle(source, folder, grants) {
  const esbuild = bundler();
  if (!esbuild) {
    console.error('build: packages, fetch and aedile.js are unavailable until you run `npm install -D esbuild`');
    return undefined;
  }
  const [setup, outfile] = [join(folder, 'setup.js'), join(folder, 'bundle.js')];
  const send = grants.includes('http.send') ? "import { send } from 'aedile:maintenance/http@0.1.0'" : 'let send';
  await writeFile(setup, `import { install } from ${JSON.stringify(FETCH)}; ${send}; install(send);`);
  const contents = `import ${JSON.stringify(setup)}; export { maintenance } from ${JSON.stringify(resolve(source))};`;
  const { outputFiles: [map, code] } = await esbuild.build({
    stdin: { contents, resolveDir: cwd() },
    outfile,
    bundle: true,
    format: 'esm',
    platform: 'browser',
    external: ['aedile:*', 'wasi:*'],
    plugins: [completeInterfaces(grants)],
    sourcemap: 'external',
    write: false,
    logLevel: 'silent',
  });
  // The SDK reports an error at the place that its line of the bundle came from.
  const sources = new SourceMap(JSON.parse(map.text));
  const places = code.text.split('\n').map((/** @type {string} */ text, /** @type {number} */ line) => {
    const found = sources.findEntry(line, text.length);
    return 'originalSource' in found ? `${relative(cwd(), resolve(folder, found.originalSource))}:${found.originalLine + 1}` : '';
  });
  await writeFile(outfile, `${code.text}\nglobalThis.aedileSourceLines = ${JSON.stringify(places)};\n`);
  return outfile;
}
