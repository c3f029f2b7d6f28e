#!/usr/bin/env node
// Makes a module of a plugin in JavaScript.
//
//     node vendor/aedile-plugin/build.mjs SOURCE MODULE
//
// Run it in the project's folder: manifest.json and node_modules lie there.

import { existsSync } from 'node:fs';
import { mkdtemp, readFile, rename, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { argv, chdir, cwd, env, exit } from 'node:process';
import { fileURLToPath, pathToFileURL } from 'node:url';

import { bundle, bundler, write } from './bundle.mjs';
import { NeedsFullBuild, fingerprint, split } from './development.mjs';
import { explain } from './explain.mjs';
import { cut } from './wit.mjs';

const HERE = dirname(fileURLToPath(import.meta.url));
const COMPILER = '@bytecodealliance/componentize-js';

// These features import `wasi:http`, and every plugin would then need the grant http.send.
const WITHOUT = ['http', 'fetch-event'];

async function build(source, module) {
  const manifest = await readManifest();
  const bytes = await compile(manifest, async (folder) => (await bundle(source, folder, manifest.grants)) ?? resolve(source));
  await writeFile(module, bytes);
  console.log(`${module}: ${bytes.length} bytes`);
}

/**
 * Gives `aedile plugin dev` the source and an interpreter, or else builds the module.
 * @param {string} file
 * @param {string} module
 * @param {string} directory
 */
async function develop(file, module, directory) {
  const manifest = await readManifest();
  try {
    const { source, interpreter } = await split(file, manifest.grants);
    const path = join(directory, `${await fingerprint(interpreter, manifest.text, await compiler())}.interpreter`);
    if (!existsSync(path)) await buildInterpreter(manifest, interpreter, path);
    await writeFile(join(directory, 'build.json'), JSON.stringify({ module: resolve(module), interpreter: path, source }));
  } catch (error) {
    if (!(error instanceof NeedsFullBuild)) throw error;
    console.log(`building the whole module: ${error.message}`);
    await build(file, module);
  }
}

/** @param {Manifest} manifest @param {import('./bundle.mjs').Bundle} interpreter @param {string} path */
async function buildInterpreter(manifest, interpreter, path) {
  console.log('building an interpreter for these packages and this manifest');
  const bytes = await compile(manifest, (folder) => write(interpreter, folder)).catch((error) => {
    // A package may need something that the project sets up first.
    throw new NeedsFullBuild(error.message);
  });
  await writeFile(`${path}.partial`, [bytes, section('aedile:development', Buffer.of())]);
  await rename(`${path}.partial`, path);
}

/** @typedef {{text: string, grants: string[]}} Manifest */

/** @returns {Promise<Manifest>} */
async function readManifest() {
  const text = await readFile('manifest.json', 'utf8');
  const { grants } = JSON.parse(text);
  if (!Array.isArray(grants)) throw new Error('manifest.json: grants must be a list');
  return { text, grants };
}

/**
 * Returns a module's bytes.
 * @param {Manifest} manifest
 * @param {(folder: string) => Promise<string>} prepare Gets a temporary folder, and returns the file to compile.
 */
async function compile({ text, grants }, prepare) {
  const { componentize } = await import(await compiler());
  const [project, folder] = [cwd(), await mkdtemp(join(tmpdir(), 'aedile-wit-'))];
  try {
    await cut(join(HERE, 'wit'), folder, grants);
    const sourcePath = await prepare(folder);
    // The compiler sees the files below the folder that it runs in.
    chdir(dirname(sourcePath) === folder ? folder : common(project, HERE));
    const { component } = await componentize({
      sourcePath,
      witPath: folder,
      worldName: 'plugin',
      disableFeatures: WITHOUT,
    });
    return Buffer.concat([component, section('aedile:manifest', Buffer.from(text))]);
  } finally {
    chdir(project);
    await rm(folder, { recursive: true });
  }
}

// The compiler of the project, wherever this file lies.
async function compiler() {
  for (let folder = cwd(); ; folder = dirname(folder)) {
    const found = join(folder, 'node_modules', COMPILER);
    if (await stat(found).catch(() => undefined)) {
      const { exports } = JSON.parse(await readFile(join(found, 'package.json'), 'utf8'));
      return pathToFileURL(join(found, exports.import)).href;
    }
    if (folder === dirname(folder)) throw new Error(`${COMPILER} is not installed: run \`npm ci\``);
  }
}

function common(one, other) {
  let folder = one;
  while (relative(folder, other).startsWith('..')) folder = dirname(folder);
  return folder;
}

// A custom section: its length, its name with the name's length, its bytes.
function section(name, bytes) {
  const body = Buffer.concat([leb(name.length), Buffer.from(name), bytes]);
  return Buffer.concat([Buffer.of(0), leb(body.length), body]);
}

function leb(value) {
  const bytes = [];
  for (; value >= 0x80; value >>>= 7) bytes.push((value & 0x7f) | 0x80);
  return Buffer.from([...bytes, value]);
}

const [source, module, ...rest] = argv.slice(2);
if (!module || rest.length > 0) {
  console.error('usage: build.mjs SOURCE MODULE');
  exit(2);
}
try {
  if (env.PLUGIN_DEV_DIRECTORY && bundler()) await develop(source, module, env.PLUGIN_DEV_DIRECTORY);
  else await build(source, module);
} catch (error) {
  console.error(`build: ${error.message}`);
  for (const reason of explain(error.message)) console.error(`build: ${reason}`);
  exit(1);
}
