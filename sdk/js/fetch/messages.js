// The standard `Request` and `Response`.

import { Message } from './body.js';
import { Headers } from './headers.js';

/** @typedef {import('./body.js').Content | import('./body.js').Deferred} Content */
/** @typedef {import('./headers.js').HeaderList} HeaderList */
/** @typedef {{method?: string, headers?: HeaderList, body?: Content, signal?: AbortSignal | null, redirect?: string, duplex?: string}} RequestOptions */
/** @typedef {{status?: number, statusText?: string, headers?: HeaderList}} ResponseOptions */

const REDIRECT_MODES = ['follow', 'manual', 'error'];

export class Request extends Message {
  /** @param {Request | URL | string} target @param {RequestOptions | null} [options] */
  constructor(target, options) {
    const other = target instanceof Request ? target : undefined;
    super(options?.body ?? other?.content ?? null, options?.headers ?? other?.headers);
    /** @type {string} */
    this.url = other?.url ?? String(target).trim();
    /** @type {string} */
    this.method = (options?.method ?? other?.method ?? 'GET').toUpperCase();
    /** @type {AbortSignal | undefined} */
    this.signal = options?.signal === null ? undefined : (options?.signal ?? other?.signal);
    /** @type {string} */
    this.redirect = options?.redirect ?? other?.redirect ?? 'follow';
    // Libraries send a stream only if this option is read.
    this.duplex = options?.duplex ?? 'half';
    if (!REDIRECT_MODES.includes(this.redirect)) throw new TypeError(`redirect must be one of ${REDIRECT_MODES.join(', ')}`);
  }

  clone() { return new Request(this); }
  get [Symbol.toStringTag]() { return 'Request'; }
}

export class Response extends Message {
  url = '';
  redirected = false;
  type = 'default';

  /** @param {Content} [content] @param {ResponseOptions} [options] */
  constructor(content = null, { status = 200, statusText = '', headers } = {}) {
    super(content, headers);
    this.status = status;
    this.statusText = statusText;
    this.ok = status >= 200 && status < 300;
  }

  /** @param {unknown} value @param {ResponseOptions} [options] */
  static json(value, options = {}) {
    const headers = new Headers(options.headers);
    if (!headers.has('content-type')) headers.set('content-type', 'application/json');
    return new Response(JSON.stringify(value), { ...options, headers });
  }

  /** @param {URL | string} url */
  static redirect(url, status = 302) { return new Response(null, { status, headers: { location: new URL(url).href } }); }
  static error() { return Object.assign(new Response(null, { status: 0 }), { type: 'error' }); }

  /** @returns {Response} */
  clone() {
    const { url, redirected, type } = this;
    return Object.assign(new Response(this.content, this), { url, redirected, type });
  }

  get [Symbol.toStringTag]() { return 'Response'; }
}
