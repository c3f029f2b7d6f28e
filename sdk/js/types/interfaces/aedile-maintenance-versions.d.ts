/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/versions@0.1.0' {
  /**
   * List versions, starting at a cursor from an earlier page.
   */
  export function scan(cursor: string | undefined, limit: number): VersionPage;
  /**
   * Destructive: delete versions permanently. The host uses only `key` and `id`, and
   * rechecks that each version is eligible. Returns one answer per version, in input order.
   */
  export function purge(items: Array<Version>): Array<Answer>;
  export type TimestampMs = import('aedile:maintenance/types@0.1.0').TimestampMs;
  export type Answer = import('aedile:maintenance/types@0.1.0').Answer;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * A noncurrent version or a delete marker.
   */
  export interface Version {
    /**
     * The key.
     */
    key: string,
    /**
     * The store's version id.
     */
    id: string,
    /**
     * Size in bytes; 0 for a delete marker.
     */
    size: bigint,
    /**
     * When the version became noncurrent, from the store's clock.
     */
    noncurrentSince: TimestampMs,
    /**
     * Whether this is a delete marker.
     */
    deleteMarker: boolean,
    /**
     * Why the host would refuse to purge it; none if it is eligible.
     */
    retained?: string,
  }
  /**
   * One page of versions. It may be empty although more pages follow.
   */
  export interface VersionPage {
    /**
     * The versions.
     */
    items: Array<Version>,
    /**
     * The cursor of the next page; none on the last page.
     */
    next?: string,
  }
}
