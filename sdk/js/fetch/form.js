// Converts between `FormData` and a body.

/** @param {string} text */
const withCrlf = (text) => text.replace(/\r\n|\r|\n/g, '\r\n');
/** @param {string} name */
const quoted = (name) => `"${name.replace(/["\r\n]/g, encodeURIComponent)}"`;

/**
 * @param {FormData} form
 * @returns {[Blob, string]} The body and its type.
 */
export function encodeForm(form) {
  const boundary = `----formdata-${crypto.randomUUID()}`;
  /** @type {(string | Blob)[]} */
  const parts = [];
  form.forEach((value, name) => {
    parts.push(`--${boundary}\r\nContent-Disposition: form-data; name=${quoted(withCrlf(name))}`);
    if (typeof value === 'string') {
      parts.push(`\r\n\r\n${withCrlf(value)}\r\n`);
    } else {
      const type = value.type || 'application/octet-stream';
      parts.push(`; filename=${quoted(value.name)}\r\nContent-Type: ${type}\r\n\r\n`, value, '\r\n');
    }
  });
  return [new Blob([...parts, `--${boundary}--\r\n`]), `multipart/form-data; boundary=${boundary}`];
}

/** @param {string} text @param {string} type */
export function decodeForm(text, type) {
  if (!/^application\/x-www-form-urlencoded\b/i.test(type)) {
    throw new TypeError('in a plugin, formData() reads only application/x-www-form-urlencoded');
  }
  const form = new FormData();
  new URLSearchParams(text).forEach((value, name) => form.append(name, value));
  return form;
}
