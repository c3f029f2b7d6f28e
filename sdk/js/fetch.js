// `fetch` on top of `http.exchange`. The build installs it in every plugin.
//
// Unlike the engine's own `fetch`, it reports the host's reason for a failure, and runs on the fake
// host. Nothing streams: bodies are complete, and one request ends before the next begins.

import { Deferred, makeStreamsIterable } from './fetch/body.js';
import { Headers } from './fetch/headers.js';
import { Request, Response } from './fetch/messages.js';
import { repairSignals } from './fetch/signals.js';
import { STATUS_TEXTS } from './fetch/status.js';
import { TimeLimit, watchTimers } from './fetch/timeouts.js';
import { warn } from './fetch/warn.js';

export { Headers, Request, Response };

/** @typedef {typeof import('aedile:maintenance/http@0.1.0').exchange} Exchange */
/** @typedef {typeof import('aedile:maintenance/http@0.1.0').send} Send */
/** @typedef {import('./fetch/messages.js').RequestOptions} Options */
/** @typedef {{payload?: {kind: string, message: string}}} HostError */

/** The host sets these itself, and refuses them from a plugin. */
const FRAMING = ['connection', 'content-length', 'host', 'transfer-encoding'];
const IGNORED_OPTIONS = ['agent', 'dispatcher', 'integrity', 'referrer'];
const REDIRECTS = [301, 302, 303, 307, 308];
const WITHOUT_BODY = [204, 205, 304];

/** @param {Request} request @param {object} options */
function warnOfDifferences({ method, headers, content }, options) {
  for (const name of IGNORED_OPTIONS) {
    if (Reflect.get(options, name)) warn(`the option ${name} is ignored`);
  }
  for (const [name, value] of headers) {
    if (/[\u0080-\uffff]/.test(value)) warn(`the header ${name} is sent as UTF-8, not Latin-1`);
  }
  if (content && ['GET', 'HEAD'].includes(method)) warn(`a ${method} request has a body, which fails elsewhere`);
}

/** @param {Request} request @param {ReturnType<Exchange>} exchanged */
function toResponse(request, { response: { status, headers, body }, redirectedTo }) {
  if (request.redirect === 'error' && REDIRECTS.includes(status)) throw new TypeError('fetch failed: unexpected redirect');
  const content = request.method === 'HEAD' || WITHOUT_BODY.includes(status) ? null : body;
  const list = headers.map(({ name, value }) => /** @type {[string, string]} */ ([name, value]));
  const response = new Response(content, { status, statusText: STATUS_TEXTS[status], headers: list });
  const url = redirectedTo.at(-1) ?? normalized(request.url);
  return Object.assign(response, { url, redirected: redirectedTo.length > 0, type: 'basic' });
}

/** A fake host also answers what is not a URL. @param {string} url */
function normalized(url) {
  try {
    return new URL(url).href.split('#')[0];
  } catch {
    return url;
  }
}

/**
 * With a payload, an uncaught abort makes the tick retry instead of counting as a crash.
 * @param {AbortSignal | undefined} signal
 * @param {HostError['payload']} [payload]
 */
function throwIfAborted(signal, payload = { kind: 'timeout', message: 'a request was aborted' }) {
  if (!signal?.aborted) return;
  if (signal.reason instanceof DOMException) Reflect.set(signal.reason, 'payload', payload);
  throw signal.reason;
}

/** @param {Exchange} exchange @param {Request} request */
async function perform(exchange, request) {
  const { method, url, content, signal } = request;
  const body = content instanceof Deferred ? await content.read() : (content ?? new Uint8Array());
  const headers = Headers.listed(request.headers).filter(({ name }) => !FRAMING.includes(name));
  const redirects = request.redirect === 'follow' ? 'follow' : 'manual';
  const limit = new TimeLimit(signal);
  throwIfAborted(signal);
  let exchanged;
  try {
    exchanged = exchange({ method, url, headers, body, timeoutMs: limit.ms }, { redirects, decompress: true });
  } catch (cause) {
    // With its payload, an uncaught error fails the tick as one from `http.send` does.
    const { payload } = /** @type {HostError} */ (cause);
    if (payload?.kind === 'timeout') limit.expire();
    await limit.catchUp();
    throwIfAborted(signal, payload);
    throw Object.assign(new TypeError(`fetch failed: ${payload?.message ?? cause}`, { cause }), { payload });
  }
  await limit.catchUp();
  throwIfAborted(signal);
  return toResponse(request, exchanged);
}

/**
 * Replaces the global `fetch` and its classes.
 * @param {Exchange} [exchange] Absent without the grant.
 */
export function installWith(exchange) {
  /** @param {Request | URL | string} target @param {Options | null} [options] */
  async function fetch(target, options) {
    if (!exchange) throw new TypeError('fetch needs the grant http.send in manifest.json');
    const request = new Request(target, options);
    warnOfDifferences(request, options ?? {});
    return perform(exchange, request);
  }
  repairSignals();
  if (exchange) watchTimers();
  makeStreamsIterable();
  Object.assign(globalThis, { fetch, Headers, Request, Response });
}

/**
 * The same on top of `http.send`, which follows every redirect and decompresses nothing.
 * @param {Send} [send]
 */
export function install(send) {
  installWith(send && ((request) => ({ response: send(request), redirectedTo: [] })));
}
