// Joins a plugin, the packages that it imports and `fetch` into one file.

import { writeFile } from 'node:fs/promises';
import { SourceMap, createRequire } from 'node:module';
import { join, relative, resolve } from 'node:path';
import { cwd } from 'node:process';
import { fileURLToPath } from 'node:url';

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
 * Writes the bundle into a folder, and returns its path.
 * @param {string} source
 * @param {string} folder
 * @param {string[]} grants
 * @returns {Promise<string | undefined>} Undefined if the project has no bundler.
 */
export async function bundle(source, folder, grants) {
  const esbuild = bundler();
  if (!esbuild) {
    console.error('build: packages and fetch are unavailable until you run `npm install -D esbuild`');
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
