/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/commands@0.1.0' {
  /**
   * Expire every reservation that is past its deadline. The host supplies the time from
   * the database clock, so plugins and node clocks cannot affect what expires.
   */
  export function expireReservations(): Answer;
  /**
   * Remove marks from the destroyed queue. The host rejects an id if its mark requires a
   * storage delete and that delete has not succeeded in this term.
   */
  export function cleanDestroyed(ids: BigUint64Array): Array<Answer>;
  /**
   * Store values. Keys must start with `aedile/kv/<plugin>/` or a prefix that the
   * operator granted.
   */
  export function putKv(entries: Array<Put>): Array<Answer>;
  /**
   * Store values for keys that do not exist. An existing key returns `redundant`.
   */
  export function putKvIfAbsent(entries: Array<Put>): Array<Answer>;
  /**
   * Remove keys. A missing key returns `redundant`. The prefix rules of `put-kv` apply.
   */
  export function deleteKv(keys: Array<string>): Array<Answer>;
  /**
   * Destructive: advance the start offsets of streams. Earlier data can no longer be
   * read. The host rejects PicoMQ's internal streams.
   */
  export function trimStream(trims: Array<Trim>): Array<Answer>;
  /**
   * Destructive: delete closed streams with all of their stream objects.
   */
  export function deleteStream(streams: Array<StreamAt>): Array<Answer>;
  /**
   * Destructive: remove objects that end at or below their stream's start offset from
   * the catalog, and mark them destroyed. The host rejects any other object.
   */
  export function compactAway(compactions: Array<Compaction>): Array<Answer>;
  /**
   * Destructive: request the transfer of streams to other nodes.
   */
  export function transferStream(transfers: Array<Transfer>): Array<Answer>;
  export type ObjectId = import('aedile:maintenance/types@0.1.0').ObjectId;
  export type StreamId = import('aedile:maintenance/types@0.1.0').StreamId;
  export type NodeId = import('aedile:maintenance/types@0.1.0').NodeId;
  export type Answer = import('aedile:maintenance/types@0.1.0').Answer;
  export type HostError = import('aedile:maintenance/types@0.1.0').HostError;
  /**
   * A key and its value.
   */
  export interface Put {
    /**
     * The key, under the plugin's own prefix or a granted prefix.
     */
    key: string,
    /**
     * The value.
     */
    value: Uint8Array,
  }
  /**
   * A request to advance a stream's start offset.
   */
  export interface Trim {
    /**
     * The stream. It must be open, unless the key `aedile/names/trims` is `api`.
     */
    id: StreamId,
    /**
     * The stream epoch that the plugin read.
     */
    epoch: bigint,
    /**
     * The new first offset.
     */
    startOffset: bigint,
  }
  /**
   * A stream at an epoch.
   */
  export interface StreamAt {
    /**
     * The stream.
     */
    id: StreamId,
    /**
     * The stream epoch that the plugin read.
     */
    epoch: bigint,
  }
  /**
   * A request to remove objects of one stream from the catalog.
   */
  export interface Compaction {
    /**
     * The stream.
     */
    id: StreamId,
    /**
     * The stream epoch that the plugin read.
     */
    epoch: bigint,
    /**
     * Objects of that stream which end at or below its first offset.
     */
    objects: BigUint64Array,
  }
  /**
   * A request to move a stream to another node.
   */
  export interface Transfer {
    /**
     * The stream; it must be open on `source`.
     */
    id: StreamId,
    /**
     * The current owner.
     */
    source: NodeId,
    /**
     * The new owner.
     */
    target: NodeId,
  }
}
