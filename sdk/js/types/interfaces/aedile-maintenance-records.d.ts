/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/records@0.1.0' {
  /**
   * Read up to `limit` records, from `offset` or from the stream's start if that is later. A
   * limit of 0 returns only the offsets. Needs the grant `records.read`.
   * 
   * Reading extends a stream's TTL, so a dry run skips the records of such a stream, and reports
   * the plugin as not exercised.
   */
  export function read(id: StreamId, offset: bigint, limit: number): RecordPage;
  /**
   * Create a stream, unless the name exists. Returns its id, or that of a topic's first
   * partition. An existing stream keeps its content type. Needs the same grant as `append`.
   */
  export function create(name: string, contentType: string): StreamId;
  /**
   * Append 1 to 10,000 records, all or none, if the stream ends at `offset`. Returns the new end
   * offset. Their keys, headers and bodies may total 4 MiB. Needs the grant `records.append:PREFIX`,
   * with a prefix of the stream's name. The host refuses PicoMQ's internal streams.
   */
  export function append(id: StreamId, offset: bigint, items: Array<NewRecord>): bigint;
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
  /**
   * A record to append. PicoMQ assigns its timestamp.
   */
  export interface NewRecord {
    /**
     * The key. Needs PicoMQ 0.1.1.
     */
    key?: Uint8Array,
    /**
     * The headers. A value that is not UTF-8 needs PicoMQ 0.1.1; a repeated name or a
     * missing value needs 0.1.2.
     */
    headers: Array<RecordHeader>,
    /**
     * The contents; none for a tombstone, which needs PicoMQ 0.1.2.
     */
    body?: Uint8Array,
  }
  /**
   * Why an append was not confirmed.
   */
  export type AppendError = AppendErrorWrongOffset | AppendErrorUnknown | AppendErrorFailed;
  /**
   * Nothing was appended, because the stream ends at this offset instead. An earlier tick
   * may have appended the same records: read them before you use the new offset.
   */
  export interface AppendErrorWrongOffset {
    tag: 'wrong-offset',
    val: bigint,
  }
  /**
   * The records may or may not have been appended. It is safe to repeat the same call.
   */
  export interface AppendErrorUnknown {
    tag: 'unknown',
    val: string,
  }
  /**
   * Nothing was appended.
   */
  export interface AppendErrorFailed {
    tag: 'failed',
    val: CallError,
  }
}
