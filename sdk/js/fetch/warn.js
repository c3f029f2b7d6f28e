// Reports what `fetch` does differently from the standard one.

/** @type {Set<string>} */
const given = new Set();

/** Writes each warning to the plugin's log once in a tick. @param {string} text */
export function warn(text) {
  if (!given.has(text)) console.warn(`fetch: ${text}`);
  given.add(text);
}
