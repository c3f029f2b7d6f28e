// The contract, cut down to what a manifest asks for.
//
// A component made of JavaScript imports all of its world, whatever it calls.
// What it imports is what an operator has to grant, so the world that it is
// built for holds the functions of its manifest's grants and no others.

import { mkdir, readFile, readdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';

import { GRANTS } from './grants.mjs';

/**
 * The grant that a function needs, if any.
 * @param {string} part
 * @param {string} name
 * @returns {string | undefined}
 */
export function grantOf(part, name) {
  return GRANTS[`${part}.${name}`];
}

/**
 * The functions of an interface, by their names in WIT and in JavaScript.
 * @param {string} part
 * @returns {Promise<{ kebab: string, name: string }[]>}
 */
export async function functionsOf(part) {
  return namesIn(part).map((kebab) => ({
    kebab,
    name: kebab.replace(/-(.)/g, (_, letter) => letter.toUpperCase()),
  }));
}

/** @param {string} part */
function namesIn(part) {
  const functions = Object.keys(GRANTS).filter((name) => name.startsWith(`${part}.`));
  return functions.map((name) => name.slice(part.length + 1));
}

/** Write the WIT files of `from` to `into`, with what is granted. */
export async function cut(from, into, grants) {
  const unknown = grants.find((grant) => !Object.values(GRANTS).includes(grant));
  if (unknown) throw new Error(`manifest.json: unknown grant ${unknown}`);
  await mkdir(into, { recursive: true });
  const names = (await readdir(from)).filter((name) => name.endsWith('.wit'));
  for (const name of names.sort()) {
    const text = await readFile(join(from, name), 'utf8');
    const part = name.slice(0, -'.wit'.length);
    await writeFile(join(into, name), lines(text, (line) => isKept(line, part, grants)));
  }
}

/**
 * Drops a function without its grant, and the import of an interface that has none left.
 * @param {string} line
 * @param {string} part
 * @param {string[]} grants
 */
function isKept(line, part, grants) {
  const allowed = [undefined, ...grants];
  const [, imported] = /^\s*import ([a-z-]+);/.exec(line) ?? [];
  if (imported) return namesIn(imported).some((name) => allowed.includes(grantOf(imported, name)));
  const [, name] = /^\s*%?([a-z0-9-]+): func\(/.exec(line) ?? [];
  return name === undefined || allowed.includes(grantOf(part, name));
}

// The lines that are kept. What describes an item goes with it.
function lines(text, keep) {
  const kept = [];
  let before = [];
  for (const line of text.split('\n')) {
    if (/^\s*(\/\/\/|@)/.test(line)) {
      before.push(line);
      continue;
    }
    if (keep(line)) kept.push(...before, line);
    before = [];
  }
  return [...kept, ...before].join('\n');
}
