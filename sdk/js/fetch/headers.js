// The standard `Headers`. The engine's own class needs `wasi:http`.

/** @typedef {Iterable<[string, string]> | Record<string, string>} HeaderList */

/** @param {string} name */
function keyOf(name) {
  if (!/^[\w!#$%&'*+.^`|~-]+$/.test(name)) throw new TypeError('a header has an invalid name');
  return String(name).toLowerCase();
}

/** The message leaves out the value, which may be a secret. @param {string} name @param {string} value */
function checked(name, value) {
  const text = String(value).trim();
  if (/[\0\r\n]/.test(text)) throw new TypeError(`the header ${name} contains control characters`);
  return text;
}

export class Headers {
  /** @type {Map<string, string[]>} */
  #values = new Map();

  /** @param {HeaderList} [list] */
  constructor(list = []) {
    if (list instanceof Headers) this.#values = new Map(list.#values);
    else for (const [name, value] of Symbol.iterator in list ? list : Object.entries(list)) this.append(name, value);
  }

  /** The headers for the host, in the order in which they were added. @param {Headers} headers */
  static listed(headers) {
    return [...headers.#values.keys()].map((name) => ({ name, value: String(headers.get(name)) }));
  }

  /** @param {string} name */
  get(name) {
    const key = keyOf(name);
    return this.#values.get(key)?.join(key === 'cookie' ? '; ' : ', ') ?? null;
  }

  getSetCookie() { return [...(this.#values.get('set-cookie') ?? [])]; }
  /** @param {string} name */
  has(name) { return this.#values.has(keyOf(name)); }
  /** @param {string} name */
  delete(name) { this.#values.delete(keyOf(name)); }
  /** @param {string} name @param {string} value */
  set(name, value) { this.#values.set(keyOf(name), [checked(name, value)]); }

  /** @param {string} name @param {string} value */
  append(name, value) {
    const key = keyOf(name);
    this.#values.set(key, [...(this.#values.get(key) ?? []), checked(name, value)]);
  }

  /** @returns {Generator<[string, string]>} */
  *entries() {
    for (const name of [...this.#values.keys()].sort()) {
      const values = name === 'set-cookie' ? this.getSetCookie() : [this.get(name)];
      for (const value of values) if (value !== null) yield [name, value];
    }
  }

  /** @param {(value: string, name: string, headers: Headers) => void} visit @param {unknown} [self] */
  forEach(visit, self) { for (const [name, value] of this) visit.call(self, value, name, this); }
  *keys() { for (const [name] of this) yield name; }
  *values() { for (const [, value] of this) yield value; }
  [Symbol.iterator]() { return this.entries(); }
  get [Symbol.toStringTag]() { return 'Headers'; }
}
