// Classifies errors, and turns them into text.

/** Whether an error of this kind can clear up without an operator. @param {string} kind */
export const isTemporary = (kind) => ['unavailable', 'timeout', 'not-found', 'conflict', 'outcome-unknown'].includes(kind);

/**
 * The message for the payload of a host function's error.
 * @param {{tag?: string, val?: any, message?: string, sqlstate?: string}} payload
 * @returns {string}
 */
export function messageOf({ tag, val, message, sqlstate }) {
  if (sqlstate) return `${message} (SQLSTATE ${sqlstate})`;
  if (tag === 'failed') return messageOf(val);
  if (tag === 'wrong-offset') return `nothing was appended: the stream ends at offset ${val}`;
  if (tag === 'unknown') return `the outcome of an append is unknown: ${val}`;
  return message ?? String(val ?? tag);
}

/**
 * Calls a host function. The generated bindings give its error the message `[object Object]`.
 * @param {(...args: any[]) => unknown} call
 * @param {unknown[]} args
 */
export function callHost(call, args) {
  try {
    return call(...args);
  } catch (/** @type {any} */ error) {
    if (typeof error?.payload === 'object') error.message = messageOf(error.payload);
    throw error;
  }
}

/**
 * An error with the innermost line of the author's code, followed by the call stack.
 * @param {any} error
 */
export function located(error) {
  const places = Reflect.get(globalThis, 'aedileSourceLines');
  const frames = String(error?.stack ?? '')
    .split('\n')
    .filter((frame) => frame && !frame.includes('/sources/initializer.js:'))
    .map((frame) => frame.replace(/[^@]*bundle\.js:(\d+):\d+/, (all, line) => places?.[line - 1] || all))
    .filter((frame) => !/aedile-plugin[/:]|sdk\/js\//.test(frame));
  const message = String(error).slice(0, 1024);
  const own = frames.find((frame) => frame.includes('@') && !frame.includes('node_modules/'));
  const located = own ? `${message} (${own.slice(own.indexOf('@') + 1)})` : message;
  return frames.length > (own ? 1 : 0) ? `${located}, at ${frames.slice(0, 12).join(' < ')}` : located;
}
