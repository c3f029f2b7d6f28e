/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/http@0.1.0' {
  /**
   * Send a request and wait for the whole response. Delivery is at least once: a tick can
   * run again after a failover. A dry run sends nothing and returns an empty 200 response.
   */
  export function send(request: Request): Response;
  /**
   * Like `send`, with options for redirects and compressed bodies.
   */
  export function exchange(request: Request, options: Options): Exchanged;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * An HTTP header.
   */
  export interface Header {
    /**
     * The name.
     */
    name: string,
    /**
     * The value.
     */
    value: string,
  }
  /**
   * An HTTP request.
   */
  export interface Request {
    /**
     * The method, such as `POST`.
     */
    method: string,
    /**
     * An absolute `http` or `https` URL.
     */
    url: string,
    /**
     * The headers. The host adds the secret headers that the operator configured.
     */
    headers: Array<Header>,
    /**
     * The body.
     */
    body: Uint8Array,
    /**
     * Time limit for the whole exchange in milliseconds; 0 selects 10 seconds. The
     * tick's remaining wall-clock time caps it.
     */
    timeoutMs: number,
  }
  /**
   * A complete HTTP response.
   */
  export interface Response {
    /**
     * The status code. An error status is a response, not a `call-error`.
     */
    status: number,
    /**
     * The headers, with lower-case names.
     */
    headers: Array<Header>,
    /**
     * The body.
     */
    body: Uint8Array,
  }
  /**
   * What `exchange` does with a redirect.
   * # Variants
   * 
   * ## `"follow"`
   * 
   * Follow up to 20, under the rules of `send`.
   * ## `"manual"`
   * 
   * Return it as the response. If the tick's next `exchange` goes to its origin, that counts
   * as following it, so the rules for redirects and secret headers still apply.
   */
  export type Redirects = 'follow' | 'manual';
  /**
   * How `exchange` handles a response.
   */
  export interface Options {
    /**
     * Whether to follow redirects.
     */
    redirects: Redirects,
    /**
     * Whether to decode a body in gzip, deflate, br or zstd. The size limit also applies to the
     * decoded body. The headers stay as the server sent them.
     */
    decompress: boolean,
  }
  /**
   * The result of `exchange`.
   */
  export interface Exchanged {
    /**
     * The final response.
     */
    response: Response,
    /**
     * The URLs of the redirects that were followed, in order.
     */
    redirectedTo: Array<string>,
  }
}
