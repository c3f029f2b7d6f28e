// Resolves the host's modules to those of the fake host in `testing.mjs`.

import { readFile } from 'node:fs/promises';

const HOST = JSON.stringify(new URL('testing.mjs', import.meta.url));

/** @type {import('node:module').ResolveHook} */
export async function resolve(specifier, context, next) {
  const module = /^aedile:maintenance\/([a-z-]+)@/.exec(specifier)?.[1];
  if (!module) return next(specifier, context);
  const wit = await readFile(new URL(`wit/${module}.wit`, import.meta.url), 'utf8');
  const exports = [...wit.matchAll(/^\s*%?([a-z0-9-]+): func\(/gm)].map(([, kebab]) => {
    const name = kebab.replace(/-(.)/g, (_, letter) => letter.toUpperCase());
    return `const _${name} = (...args) => call('${module}', '${name}', args); export { _${name} as ${name} };`;
  });
  const source = `import { call } from ${HOST}; ${exports.join(' ')}`;
  return { url: `data:text/javascript,${encodeURIComponent(source)}`, shortCircuit: true };
}
