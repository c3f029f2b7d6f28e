/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/bucket@0.1.0' {
  /**
   * Create or replace a file atomically.
   */
  export function put(key: string, contents: Uint8Array): void;
  /**
   * Read up to `length` bytes starting at `offset`. Returns fewer bytes at the end of the
   * file, and none if the file does not exist.
   */
  export function get(key: string, offset: bigint, length: number): Uint8Array | undefined;
  /**
   * List the files whose key starts with `prefix`, starting after the key `after`. Only an
   * empty page ends the list.
   */
  export function entries(prefix: string, after: string | undefined, limit: number): Array<BucketEntry>;
  /**
   * Delete a file. Deleting a missing file succeeds.
   */
  export { _delete as delete };
  function _delete(key: string): void;
  /**
   * Copy one of the plugin's files within the store, replacing `target`.
   */
  export function copy(source: string, target: string): void;
  /**
   * Concatenate the plugin's files into `target`, which is replaced atomically and may be one
   * of them. This is how to write a file that is larger than one call. The sources are kept.
   * Returns the size in bytes.
   */
  export function compose(sources: Array<string>, target: string): bigint;
  /**
   * Copy a live data object within the store to `<folder>/<its key>`. For a composite, the
   * objects that it links are copied first. Existing copies are skipped, so repeating an
   * interrupted call resumes it.
   */
  export function copyObject(id: ObjectId, folder: string): Copied;
  export type ObjectId = import('aedile:maintenance/types@0.1.0').ObjectId;
  export type TimestampMs = import('aedile:maintenance/types@0.1.0').TimestampMs;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * Metadata of a file.
   */
  export interface BucketEntry {
    /**
     * The key, relative to the plugin's prefix.
     */
    key: string,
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
   * The work that `copy-object` did. Both counts are 0 if every copy already existed.
   */
  export interface Copied {
    /**
     * Number of objects copied.
     */
    objects: bigint,
    /**
     * Their total size in bytes.
     */
    bytes: bigint,
  }
}
