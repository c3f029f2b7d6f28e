// The headers and the body that a `Request` and a `Response` both have.

import { decodeForm, encodeForm } from './form.js';
import { Headers } from './headers.js';
import { warn } from './warn.js';

/** @typedef {AsyncIterable<Uint8Array | string>} Chunks */
/** @typedef {string | URLSearchParams | FormData | Blob | ArrayBuffer | ArrayBufferView | Chunks | null} Content */

/** Bytes that are read when they are first needed. Clones of a message share them. */
export class Deferred {
  /** @param {() => Promise<Blob>} load */
  constructor(load) {
    /** @type {Promise<Uint8Array> | undefined} */
    let bytes;
    this.read = () => (bytes ??= load().then(async (blob) => new Uint8Array(await blob.arrayBuffer())));
  }
}

/** @this {ReadableStream} */
async function* iterate() {
  const reader = this.getReader();
  for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value;
  reader.releaseLock();
}

/** The engine's streams do not support `for await`. */
export function makeStreamsIterable() {
  const { prototype } = ReadableStream;
  if (!Reflect.has(prototype, Symbol.asyncIterator)) Reflect.set(prototype, Symbol.asyncIterator, iterate);
}

/** @param {Chunks} source */
async function collect(source) {
  const chunks = [];
  for await (const chunk of source) chunks.push(chunk.slice());
  return new Blob(chunks);
}

/**
 * @param {Content | Deferred} content
 * @returns {[Uint8Array | Deferred | null, string?]} The bytes and their default type.
 */
function encode(content) {
  if (content === null || content instanceof Deferred) return [content];
  if (ArrayBuffer.isView(content)) return [new Uint8Array(content.buffer, content.byteOffset, content.byteLength)];
  if (content instanceof ArrayBuffer) return [new Uint8Array(content)];
  if (content instanceof Blob) return [new Deferred(async () => content), content.type];
  if (content instanceof FormData) {
    const [blob, type] = encodeForm(content);
    return [new Deferred(async () => blob), type];
  }
  if (Symbol.asyncIterator in Object(content)) {
    return [new Deferred(() => collect(/** @type {Chunks} */ (content)))];
  }
  const text = String(content);
  if (typeof content === 'object' && text.startsWith('[object ')) {
    throw new TypeError('an object cannot be a body; use JSON.stringify');
  }
  const type = content instanceof URLSearchParams ? 'application/x-www-form-urlencoded' : 'text/plain';
  return [new TextEncoder().encode(text), `${type};charset=UTF-8`];
}

export class Message {
  /** @type {ReadableStream<Uint8Array> | undefined} */
  #stream;
  bodyUsed = false;

  /** @param {Content | Deferred} content @param {import('./headers.js').HeaderList} [headers] */
  constructor(content, headers) {
    const [bytes, type] = encode(content);
    this.content = bytes;
    this.headers = new Headers(headers);
    if (type && !this.headers.has('content-type')) this.headers.set('content-type', type);
  }

  get body() {
    if (this.content === null) return null;
    /** @param {ReadableStreamDefaultController<Uint8Array>} stream */
    const pull = async (stream) => {
      stream.enqueue(await this.bytes());
      stream.close();
    };
    return (this.#stream ??= new ReadableStream({ pull }, { highWaterMark: 0 }));
  }

  async bytes() {
    if (this.content === null) return new Uint8Array();
    if (this.bodyUsed) warn('a body was read twice, which fails elsewhere; use clone()');
    this.bodyUsed = true;
    return (this.content instanceof Deferred ? await this.content.read() : this.content).slice();
  }

  async arrayBuffer() { return (await this.bytes()).buffer; }
  async blob() { return new Blob([await this.bytes()], { type: this.headers.get('content-type') ?? '' }); }
  async formData() { return decodeForm(await this.text(), this.headers.get('content-type') ?? ''); }
  async text() { return new TextDecoder().decode(await this.bytes()); }
  async json() { return JSON.parse(await this.text()); }
}
