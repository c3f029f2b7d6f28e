// Resolves the host's modules to those of the fake host in `testing.mjs`.

import { functionsOf } from './wit.mjs';

const HOST = JSON.stringify(new URL('testing.mjs', import.meta.url));

/** @type {import('node:module').ResolveHook} */
export async function resolve(specifier, context, next) {
  const module = /^aedile:maintenance\/([a-z-]+)@/.exec(specifier)?.[1];
  if (!module) return next(specifier, context);
  const exports = (await functionsOf(module)).map(({ name }) => {
    return `const _${name} = (...args) => call('${module}', '${name}', args); export { _${name} as ${name} };`;
  });
  const source = `import { call } from ${HOST}; ${exports.join(' ')}`;
  return { url: `data:text/javascript,${encodeURIComponent(source)}`, shortCircuit: true };
}
