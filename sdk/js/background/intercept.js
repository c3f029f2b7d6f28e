// Wraps the engine's functions, which keep their names, lengths and properties.

/**
 * Sends the calls of a method to `apply`, which gets the original.
 * @param {any} owner
 * @param {string} name
 * @param {(original: Function, self: any, args: any[]) => unknown} apply
 */
export function intercept(owner, name, apply) {
  owner[name] = new Proxy(owner[name], { apply });
}
