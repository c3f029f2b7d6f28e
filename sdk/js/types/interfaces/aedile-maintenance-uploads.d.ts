/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/uploads@0.1.0' {
  /**
   * List uploads, starting at a cursor from an earlier page.
   */
  export function scan(cursor: string | undefined, limit: number): UploadPage;
  /**
   * Destructive: abort uploads. The host uses only `key` and `id`, and rechecks that each
   * upload is eligible. Returns one answer per upload, in input order.
   */
  export function abort(items: Array<Upload>): Array<Answer>;
  export type TimestampMs = import('aedile:maintenance/types@0.1.0').TimestampMs;
  export type Answer = import('aedile:maintenance/types@0.1.0').Answer;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * An incomplete multipart upload.
   */
  export interface Upload {
    /**
     * The key that is being uploaded.
     */
    key: string,
    /**
     * The store's upload id.
     */
    id: string,
    /**
     * When the upload began, from the store's clock.
     */
    started: TimestampMs,
    /**
     * Why the host would refuse to abort it; none if it is eligible.
     */
    retained?: string,
  }
  /**
   * One page of uploads. It may be empty although more pages follow.
   */
  export interface UploadPage {
    /**
     * The uploads.
     */
    items: Array<Upload>,
    /**
     * The cursor of the next page; none on the last page.
     */
    next?: string,
  }
}
