/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/backup@0.1.0' {
  /**
   * Archive the log's new rows. The host starts a new chain if `snapshot` is set, or if it
   * cannot continue the newest one. Heartbeats and expiries wait for a row that matters.
   */
  export function write(snapshot: boolean): Archive;
  /**
   * Delete the chains that were superseded more than `keep-ms` ago, and return their number.
   * The host keeps at least an hour, and always the newest chain with a valid snapshot.
   */
  export function prune(keepMs: bigint): number;
  export type TimestampMs = import('aedile:maintenance/types@0.1.0').TimestampMs;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * The state of the archive. A chain is a snapshot and the log segments that follow it.
   */
  export interface Archive {
    /**
     * When the archive was last known to lack nothing that matters; none if it is empty.
     */
    currentAt?: TimestampMs,
    /**
     * When the newest chain began; none if the archive is empty.
     */
    snapshotAt?: TimestampMs,
    /**
     * Size of that chain's snapshot.
     */
    snapshotBytes: bigint,
    /**
     * Total size of that chain's segments.
     */
    segmentBytes: bigint,
    /**
     * Total size of the archive.
     */
    bytes: bigint,
    /**
     * Whether this call wrote a snapshot.
     */
    wroteSnapshot: boolean,
    /**
     * Why the archive could not be brought up to date. The host logs it.
     */
    problem?: string,
  }
}
