/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/records@0.1.0' {
  /**
   * Read up to `limit` records, from `offset` or from the stream's start if that is later. A
   * limit of 0 returns only the offsets. A dry run sends nothing, and returns a page that skips
   * to the end offset in the catalog.
   */
  export function read(id: StreamId, offset: bigint, limit: number): RecordPage;
  export type StreamId = import('aedile:maintenance/types@0.1.0').StreamId;
  export type TimestampMs = import('aedile:maintenance/types@0.1.0').TimestampMs;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * A header of a record.
   */
  export interface RecordHeader {
    /**
     * The name, which may occur more than once.
     */
    name: string,
    /**
     * The value. Kafka producers can send none.
     */
    value?: Uint8Array,
  }
  /**
   * One record of a stream.
   */
  export interface StreamRecord {
    /**
     * Its position in the stream. Offsets ascend, but can have gaps.
     */
    offset: bigint,
    /**
     * The time that PicoMQ or the producer gave it.
     */
    timestamp: TimestampMs,
    /**
     * The key, if it has one.
     */
    key?: Uint8Array,
    /**
     * The headers.
     */
    headers: Array<RecordHeader>,
    /**
     * The contents; none for a Kafka tombstone.
     */
    body?: Uint8Array,
  }
  /**
   * Consecutive records, and the stream's offsets as its owner reports them.
   */
  export interface RecordPage {
    /**
     * The records.
     */
    items: Array<StreamRecord>,
    /**
     * Where to continue. Every record has been read once this equals `end-offset`.
     */
    nextOffset: bigint,
    /**
     * The first offset that has not been trimmed.
     */
    startOffset: bigint,
    /**
     * The offset that the next appended record gets.
     */
    endOffset: bigint,
  }
}
