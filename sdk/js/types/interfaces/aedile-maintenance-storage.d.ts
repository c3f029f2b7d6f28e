/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/storage@0.1.0' {
  /**
   * Delete destroyed objects from storage. The host decides whether each object is safe
   * to delete. Returns one outcome per id, in input order.
   */
  export { _delete as delete };
  function _delete(ids: BigUint64Array): Array<DeleteOutcome>;
  /**
   * List keys under `prefix` in the store's order, starting after the key `after`.
   */
  export function list(prefix: string, after: string | undefined, limit: number): Array<Stored>;
  /**
   * Get an object's metadata, or none if it is not in the store.
   */
  export function head(id: ObjectId): Stored | undefined;
  /**
   * Read up to `length` bytes of an object, starting at `offset`. Returns fewer bytes at
   * the end of the object, and none if the object does not exist.
   */
  export function read(id: ObjectId, offset: bigint, length: number): Uint8Array | undefined;
  /**
   * Advance the host's orphan sweep by one step. The host owns the sweep and records in
   * the key-value map when each orphan was first seen. Deletes nothing.
   */
  export function findOrphans(): Sweep;
  /**
   * Destructive: delete orphans that a complete sweep in this term found to be past the
   * grace period. The host rechecks each one just before deleting it. Returns one
   * outcome per id, in input order.
   */
  export function deleteOrphan(ids: BigUint64Array): Array<DeleteOutcome>;
  /**
   * Destructive: delete up to 1000 parts of composites that the log has destroyed. The host
   * learns the links of live composites in this call, so make it every few seconds. It deletes
   * only parts whose records are all trimmed or deleted.
   */
  export function reclaimParts(): ReclaimedParts;
  export type ObjectId = import('aedile:maintenance/types@0.1.0').ObjectId;
  export type TimestampMs = import('aedile:maintenance/types@0.1.0').TimestampMs;
  export type HostError = import('aedile:maintenance/types@0.1.0').HostError;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * The reason why the host refused a delete.
   */
  export type Refusal = RefusalNotMarked | RefusalKeepData | RefusalConflict | RefusalParked | RefusalStoreSuspect;
  /**
   * The object is not in the destroyed queue.
   */
  export interface RefusalNotMarked {
    tag: 'not-marked',
  }
  /**
   * The object's mark is `keep-data`.
   */
  export interface RefusalKeepData {
    tag: 'keep-data',
  }
  /**
   * The object is live, reserved or linked by a composite. The message says which.
   */
  export interface RefusalConflict {
    tag: 'conflict',
    val: string,
  }
  /**
   * The object is parked, for the given reason.
   */
  export interface RefusalParked {
    tag: 'parked',
    val: string,
  }
  /**
   * A store-wide safety check failed, for example because the bucket is wrong.
   * Nothing is deleted until an operator fixes the cause.
   */
  export interface RefusalStoreSuspect {
    tag: 'store-suspect',
    val: string,
  }
  /**
   * The result of deleting one object from storage.
   */
  export type DeleteOutcome = DeleteOutcomeDeleted | DeleteOutcomeAbsent | DeleteOutcomeThrottled | DeleteOutcomeRetry | DeleteOutcomeDenied | DeleteOutcomeRefused;
  /**
   * The store confirmed the delete.
   */
  export interface DeleteOutcomeDeleted {
    tag: 'deleted',
  }
  /**
   * The object did not exist.
   */
  export interface DeleteOutcomeAbsent {
    tag: 'absent',
  }
  /**
   * The store is throttling requests; retry in a later tick.
   */
  export interface DeleteOutcomeThrottled {
    tag: 'throttled',
  }
  /**
   * The delete failed with the given error and may succeed later.
   */
  export interface DeleteOutcomeRetry {
    tag: 'retry',
    val: string,
  }
  /**
   * The store denied the request with the given error.
   */
  export interface DeleteOutcomeDenied {
    tag: 'denied',
    val: string,
  }
  /**
   * The host refused the delete and did not send it to the store.
   */
  export interface DeleteOutcomeRefused {
    tag: 'refused',
    val: Refusal,
  }
  /**
   * Metadata of a stored object.
   */
  export interface Stored {
    /**
     * The key.
     */
    key: string,
    /**
     * The object id, or none if this is not the key of a data object.
     */
    id?: ObjectId,
    /**
     * Size in bytes.
     */
    size: bigint,
    /**
     * Last modification time, from the store's clock.
     */
    modified: TimestampMs,
  }
  /**
   * Progress of the host's orphan sweep. An orphan is a stored data object that is
   * neither in the catalog nor linked by a composite.
   */
  export interface Sweep {
    /**
     * Number of keys listed, of any kind.
     */
    listed: bigint,
    /**
     * Number of orphans found, of any age.
     */
    candidates: bigint,
    /**
     * Total size of those orphans in bytes.
     */
    bytes: bigint,
    /**
     * Whether every key has been listed. Nothing can be deleted until then.
     */
    complete: boolean,
    /**
     * Up to 1000 orphans that are past the grace period and have not yet been returned
     * in this sweep. If this is empty and the sweep is complete, the next call starts
     * a new sweep.
     */
    ripe: BigUint64Array,
    /**
     * The reason why deletion is blocked although the sweep is complete, if any.
     */
    held?: string,
  }
  /**
   * What one call of `reclaim-parts` did.
   */
  export interface ReclaimedParts {
    /**
     * Number of parts deleted.
     */
    deleted: bigint,
    /**
     * Their total size in bytes.
     */
    bytes: bigint,
    /**
     * Number of parts that could not be read or deleted. They are tried again later.
     */
    failed: bigint,
    /**
     * Number of leaked parts that the host still knows of.
     */
    waiting: bigint,
    /**
     * Whether another call has work to do now.
     */
    more: boolean,
    /**
     * Why parts failed or must wait, if an operator can do something about it.
     */
    problem?: string,
  }
}
