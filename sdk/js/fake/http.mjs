// Serves `http.exchange` with the response of a test's `http.send`.

import { brotliDecompressSync, gunzipSync, inflateSync } from 'node:zlib';

import { CALL_BYTES, callError } from './calls.mjs';

/** @type {Record<string, typeof gunzipSync>} */
const DECODERS = { gzip: gunzipSync, deflate: inflateSync, br: brotliDecompressSync };

/** @typedef {import('aedile:maintenance/http@0.1.0').Response} Response */

/** @param {Response} response */
function decompressed({ headers, body }) {
  const coding = headers.find(({ name }) => name.toLowerCase() === 'content-encoding');
  const decode = coding && DECODERS[coding.value.toLowerCase()];
  if (!decode || body.length === 0) return body;
  try {
    return new Uint8Array(decode(body, { maxOutputLength: CALL_BYTES }));
  } catch (error) {
    if (error instanceof RangeError) throw callError('response-too-large', `the response exceeds ${CALL_BYTES} bytes`);
    throw callError('unavailable', `the request failed: cannot decompress the body: ${error}`);
  }
}

/** @param {Response} response @param {{decompress: boolean}} options */
export function exchanged(response, { decompress }) {
  return { response: decompress ? { ...response, body: decompressed(response) } : response, redirectedTo: [] };
}
