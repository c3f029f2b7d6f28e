/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/streams@0.1.0' {
  /**
   * Streams by id. Names may be missing unless the key `aedile/names/status` is `complete`.
   */
  export function usage(after: StreamId | undefined, limit: number): Array<StreamUsage>;
  /**
   * Like `usage`, with readable bytes.
   */
  export function readable(after: StreamId | undefined, limit: number): Array<ReadableStream>;
  /**
   * Look up a name in the tick's view. Returns none if it has no stream, or is internal.
   */
  export function describe(name: string): StreamDescription | undefined;
  /**
   * Every object that holds data of a stream, including multi-stream objects, by object id.
   */
  export function extents(id: StreamId, after: ObjectId | undefined, limit: number): Array<Extent>;
  /**
   * Destructive: delete streams by name through PicoMQ's API. Deleting a topic deletes all
   * of its partitions. The host rejects a name that is held or internal, or that has
   * streams or records that the tick's view lacks. Returns one answer per name, in input order.
   */
  export { _delete as delete };
  function _delete(names: Array<string>): Array<Answer>;
  /**
   * Destructive: delete a name only if its streams are exactly those in `ends`, and end there.
   * Unlike `delete`, this also deletes records that are only in the write-ahead log. The name is
   * sealed first, so that a concurrent append fails instead of being lost. PicoMQ cannot seal a topic
   * with several partitions: there, a record that arrives just after the comparison is lost.
   */
  export function deleteAt(name: string, ends: Array<StreamEnd>): Answer;
  export type ObjectId = import('aedile:maintenance/types@0.1.0').ObjectId;
  export type StreamId = import('aedile:maintenance/types@0.1.0').StreamId;
  export type TimestampMs = import('aedile:maintenance/types@0.1.0').TimestampMs;
  export type Answer = import('aedile:maintenance/types@0.1.0').Answer;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * A stream's name and the storage that it occupies.
   */
  export interface StreamUsage {
    /**
     * The stream.
     */
    id: StreamId,
    /**
     * Its name, such as `/logs/app`, if it has one. The partitions of a topic share a
     * name, in which dots are shown as slashes. Names of PicoMQ's internal streams do not
     * start with a slash.
     */
    name?: string,
    /**
     * Bytes of its own objects plus its shares of multi-stream objects.
     */
    bytes: bigint,
    /**
     * The part of `bytes` that is in multi-stream objects.
     */
    sharedBytes: bigint,
    /**
     * Number of objects that hold its data.
     */
    objects: bigint,
    /**
     * Whether a share was estimated from offsets, because the log records no sizes.
     */
    estimated: boolean,
    /**
     * The latest commit time of its objects, if it has any.
     */
    lastCommitted?: TimestampMs,
  }
  /**
   * A stream's usage, and how much of it consumers can still read.
   */
  export interface ReadableStream {
    /**
     * The name and the stored bytes.
     */
    usage: StreamUsage,
    /**
     * The part of `usage.bytes` at or after the stream's start offset. A trim lowers it at
     * once. An object that is partly trimmed is divided in proportion to offsets.
     */
    readableBytes: bigint,
  }
  /**
   * The streams and settings of a name.
   */
  export interface StreamDescription {
    /**
     * The name, as `usage` shows it.
     */
    name: string,
    /**
     * Its stream, or one for each partition of a topic, in order. Never empty.
     */
    partitions: BigUint64Array,
    /**
     * The content type that it was created with.
     */
    contentType: string,
    /**
     * PicoMQ deletes it after this long without a read or an append.
     */
    ttlMs?: bigint,
    /**
     * PicoMQ deletes it at this time.
     */
    expiresAt?: TimestampMs,
    /**
     * PicoMQ trims records that are older than this.
     */
    retentionMs?: bigint,
    /**
     * PicoMQ trims each partition to this size.
     */
    retentionBytes?: bigint,
    /**
     * Whether it refuses appends.
     */
    sealed: boolean,
  }
  /**
   * A stream's data in one object.
   */
  export interface Extent {
    /**
     * The object.
     */
    id: ObjectId,
    /**
     * First offset.
     */
    startOffset: bigint,
    /**
     * End offset, exclusive.
     */
    endOffset: bigint,
    /**
     * The stream's share of the object in bytes.
     */
    bytes: bigint,
    /**
     * Whether the object is a multi-stream object.
     */
    shared: boolean,
    /**
     * Whether `bytes` is an estimate.
     */
    estimated: boolean,
  }
  /**
   * The end offset that a plugin has seen, from `records.read`.
   */
  export interface StreamEnd {
    /**
     * The stream.
     */
    id: StreamId,
    /**
     * Its end offset.
     */
    endOffset: bigint,
  }
}
