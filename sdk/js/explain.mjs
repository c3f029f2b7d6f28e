// Names the causes of build errors that the bundler and the compiler leave unexplained.

import { isBuiltin } from 'node:module';

/** @param {string} message @returns {Generator<string>} */
export function* explain(message) {
  const unresolved = [...message.matchAll(/Could not resolve "([^"]+)"/g)].map(([, name]) => name);
  const builtIn = [...new Set(unresolved.filter(isBuiltin))];
  if (builtIn.length > 0) {
    yield `a plugin cannot use Node's own modules (${builtIn.join(', ')}); use fetch, the global crypto, or a package that runs in browsers`;
  }
  if (message.includes('.node"')) {
    yield 'a package needs compiled (native) code, which a plugin cannot load; use a pure JavaScript package instead';
  }
  if (/unknown imported function: '(wasi:random|aedile:)/.test(message)) {
    yield 'top-level code runs during the build, so it cannot use random numbers or call the host; move that code into tick';
  }
}
