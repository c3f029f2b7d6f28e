// `fetch` on top of `http.send`. The build installs it in every plugin.
//
// Unlike the engine's own `fetch`, it reports the host's reason for a failure, and runs on the fake
// host. Nothing streams: bodies are complete, and the host follows redirects.

/** @typedef {typeof import('aedile:maintenance/http@0.1.0').send} Send */
/** @typedef {Iterable<[string, string]> | Record<string, string>} HeaderList */
/** @typedef {string | URLSearchParams | ArrayBuffer | ArrayBufferView | null} Content */
/** @typedef {{method?: string, headers?: HeaderList, body?: Content, signal?: AbortSignal, status?: number}} Options */

/** The host sets these itself, and refuses them from a plugin. */
const FRAMING = ['connection', 'content-length', 'host', 'transfer-encoding'];

export class Headers {
  /** @type {Map<string, string>} */
  #values = new Map();

  /** @param {HeaderList} [list] */
  constructor(list = []) {
    for (const [name, value] of Symbol.iterator in list ? list : Object.entries(list)) this.append(name, value);
  }

  /** @param {string} name */
  get(name) { return this.#values.get(name.toLowerCase()) ?? null; }
  /** @param {string} name */
  has(name) { return this.#values.has(name.toLowerCase()); }
  /** @param {string} name */
  delete(name) { this.#values.delete(name.toLowerCase()); }
  /** @param {string} name @param {string} value */
  set(name, value) { this.#values.set(name.toLowerCase(), String(value).trim()); }
  /** @param {string} name @param {string} value */
  append(name, value) { this.set(name, this.has(name) ? `${this.get(name)}, ${value}` : value); }
  /** @param {(value: string, name: string) => void} visit */
  forEach(visit) { this.#values.forEach((value, name) => visit(value, name)); }
  keys() { return this.#values.keys(); }
  values() { return this.#values.values(); }
  entries() { return this.#values.entries(); }
  [Symbol.iterator]() { return this.entries(); }
}

/**
 * @param {Content} content
 * @returns {[Uint8Array, string?]} The bytes and their default type.
 */
function encode(content) {
  if (content === null) return [new Uint8Array()];
  if (ArrayBuffer.isView(content)) return [new Uint8Array(content.buffer, content.byteOffset, content.byteLength)];
  if (content instanceof ArrayBuffer) return [new Uint8Array(content)];
  const bytes = new TextEncoder().encode(String(content));
  if (content instanceof URLSearchParams) return [bytes, 'application/x-www-form-urlencoded;charset=UTF-8'];
  if (typeof content === 'string') return [bytes, 'text/plain;charset=UTF-8'];
  throw new TypeError('a body must be a string, bytes or URLSearchParams');
}

class Message {
  /** @param {Content} content @param {HeaderList} [headers] */
  constructor(content, headers) {
    const [bytes, type] = encode(content);
    this.content = bytes;
    this.headers = new Headers(headers);
    if (type && !this.headers.has('content-type')) this.headers.set('content-type', type);
  }

  get body() {
    return new ReadableStream({
      start: (stream) => {
        stream.enqueue(this.content.slice());
        stream.close();
      },
    });
  }

  async bytes() { return this.content.slice(); }
  async arrayBuffer() { return this.content.slice().buffer; }
  async text() { return new TextDecoder().decode(this.content); }
  async json() { return JSON.parse(await this.text()); }
}

export class Request extends Message {
  /** @param {Request | URL | string} target @param {Options} [options] */
  constructor(target, options = {}) {
    const other = target instanceof Request ? target : undefined;
    super(options.body ?? other?.content ?? null, options.headers ?? other?.headers);
    /** @type {string} */
    this.url = other?.url ?? String(target);
    /** @type {string} */
    this.method = (options.method ?? other?.method ?? 'GET').toUpperCase();
    /** @type {AbortSignal | undefined} */
    this.signal = options.signal ?? other?.signal;
  }

  clone() { return new Request(this); }
}

export class Response extends Message {
  /** @param {Content} [content] @param {Options} [options] */
  constructor(content = null, { status = 200, headers } = {}) {
    super(content, headers);
    this.status = status;
    this.statusText = '';
    this.ok = status >= 200 && status < 300;
    this.url = '';
  }

  clone() { return Object.assign(new Response(this.content, { status: this.status, headers: this.headers }), { url: this.url }); }
}

/**
 * Replaces the global `fetch` and its classes.
 * @param {Send} [send] Absent without the grant.
 */
export function install(send) {
  /** @param {Request | URL | string} target @param {Options} [options] */
  async function fetch(target, options) {
    if (!send) throw new TypeError('fetch needs the grant http.send in manifest.json');
    const { method, url, headers, content, signal } = new Request(target, options);
    if (signal?.aborted) throw signal.reason;
    const list = [...headers].filter(([name]) => !FRAMING.includes(name)).map(([name, value]) => ({ name, value }));
    try {
      const response = send({ method, url, headers: list, body: content, timeoutMs: 0 });
      const received = response.headers.map(({ name, value }) => /** @type {[string, string]} */ ([name, value]));
      return Object.assign(new Response(response.body, { status: response.status, headers: received }), { url });
    } catch (cause) {
      // With its payload, an uncaught error fails the tick as one from `http.send` does.
      const { payload } = /** @type {{payload?: {message: string}}} */ (cause);
      throw Object.assign(new TypeError(`fetch failed: ${payload?.message ?? cause}`, { cause }), { payload });
    }
  }
  Object.assign(globalThis, { fetch, Headers, Request, Response });
}
