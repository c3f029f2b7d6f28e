/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/state@0.1.0' {
  /**
   * Index of the last log row that the view contains.
   */
  export function appliedIndex(): LogIndex;
  /**
   * Entry counts of the state. Takes constant time.
   */
  export function sizes(): Counts;
  /**
   * Reservations past their deadline at the tick's time, ordered by deadline and id.
   * There is no cursor, because one `expire-reservations` removes them all.
   */
  export function lapsedReservations(limit: number): Array<Reservation>;
  /**
   * Number of reservations past their deadline at the tick's time, up to `limit`.
   */
  export function lapsedCount(limit: number): number;
  /**
   * The destroyed queue in order, excluding objects that are parked or in backoff.
   */
  export function destroyed(after: bigint | undefined, limit: number): Array<Mark>;
  /**
   * Objects by id.
   */
  export function objects(after: ObjectId | undefined, limit: number): Array<Object>;
  /**
   * Object ids in order. Much cheaper than fetching the full records.
   */
  export function objectIds(after: ObjectId | undefined, limit: number): BigUint64Array;
  /**
   * One object.
   */
  export function getObject(id: ObjectId): Object | undefined;
  /**
   * Objects of one stream, by first offset and id.
   */
  export function streamObjects(id: StreamId, after: StreamCursor | undefined, limit: number): Array<StreamObject>;
  /**
   * Streams by id.
   */
  export function streams(after: StreamId | undefined, limit: number): Array<Stream>;
  /**
   * One stream.
   */
  export function getStream(id: StreamId): Stream | undefined;
  /**
   * Registered nodes by id.
   */
  export function nodes(after: NodeId | undefined, limit: number): Array<Node>;
  /**
   * The value of a key. A key that the job may not read, such as another job's, ends the
   * tick.
   */
  export function kvGet(key: string): Uint8Array | undefined;
  /**
   * Entries whose key starts with `prefix`, in byte order. A page ends early when it
   * reaches the size limit of a host call. The keys that the job may not read are left out,
   * and a prefix that could have no others ends the tick.
   */
  export function kvScan(prefix: string, after: string | undefined, limit: number): Array<KvEntry>;
  /**
   * Like `kv-scan`, but returns only the keys.
   */
  export function kvKeys(prefix: string, after: string | undefined, limit: number): Array<string>;
  export type ObjectId = import('aedile:maintenance/types@0.1.0').ObjectId;
  export type StreamId = import('aedile:maintenance/types@0.1.0').StreamId;
  export type NodeId = import('aedile:maintenance/types@0.1.0').NodeId;
  export type LogIndex = import('aedile:maintenance/types@0.1.0').LogIndex;
  export type TimestampMs = import('aedile:maintenance/types@0.1.0').TimestampMs;
  export type Operation = import('aedile:maintenance/types@0.1.0').Operation;
  /**
   * An object id reserved for an upload.
   */
  export interface Reservation {
    /**
     * The reserved id.
     */
    id: ObjectId,
    /**
     * When the reservation expires.
     */
    deadline: TimestampMs,
  }
  /**
   * An entry of the destroyed queue.
   */
  export interface Mark {
    /**
     * Position in the queue, used as the pagination cursor.
     */
    seq: bigint,
    /**
     * The destroyed object.
     */
    id: ObjectId,
    /**
     * How to handle the object's data.
     */
    operation: Operation,
  }
  /**
   * Whether an object belongs to one stream or to several.
   * # Variants
   * 
   * ## `"stream-set"`
   * 
   * Ranges of several streams.
   * ## `"stream"`
   * 
   * One range of one stream.
   */
  export type ObjectKind = 'stream-set' | 'stream';
  /**
   * An object of the catalog.
   */
  export interface Object {
    /**
     * Its id.
     */
    id: ObjectId,
    /**
     * Whether it belongs to one stream or to several.
     */
    kind: ObjectKind,
    /**
     * Committed size in bytes. For a composite, the size of the linked data.
     */
    size: bigint,
    /**
     * Whether it holds no data of its own but links other objects.
     */
    composite: boolean,
    /**
     * When it was committed.
     */
    committed: TimestampMs,
    /**
     * When its oldest data was committed.
     */
    data: TimestampMs,
  }
  /**
   * An object of one stream.
   */
  export interface StreamObject {
    /**
     * Its id.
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
     * Size in bytes as committed.
     */
    size: bigint,
    /**
     * When it was committed.
     */
    committed: TimestampMs,
  }
  /**
   * A pagination cursor for `stream-objects`.
   */
  export interface StreamCursor {
    /**
     * First offset of the last object seen.
     */
    startOffset: bigint,
    /**
     * Id of the last object seen.
     */
    id: ObjectId,
  }
  /**
   * A stream.
   */
  export interface Stream {
    /**
     * Its id.
     */
    id: StreamId,
    /**
     * Its epoch; -1 if it was never opened.
     */
    epoch: bigint,
    /**
     * First readable offset.
     */
    startOffset: bigint,
    /**
     * End offset, exclusive.
     */
    endOffset: bigint,
    /**
     * Whether a node has it open.
     */
    opened: boolean,
    /**
     * The node that owns it; -1 if none.
     */
    node: NodeId,
  }
  /**
   * A registered node.
   */
  export interface Node {
    /**
     * Its id.
     */
    id: NodeId,
    /**
     * Its epoch. Defaults to the node's start time in milliseconds.
     */
    epoch: bigint,
    /**
     * Its address for clients; empty if none was registered.
     */
    httpAddress: string,
    /**
     * Its weight in stream placement, relative to other nodes.
     */
    slots: number,
  }
  /**
   * An entry of the replicated key-value map.
   */
  export interface KvEntry {
    /**
     * The key.
     */
    key: string,
    /**
     * The value.
     */
    value: Uint8Array,
  }
  /**
   * Entry counts of the state.
   */
  export interface Counts {
    /**
     * Streams.
     */
    streams: bigint,
    /**
     * Nodes.
     */
    nodes: bigint,
    /**
     * Objects of both kinds.
     */
    objects: bigint,
    /**
     * Reservations, including those past their deadline.
     */
    reservations: bigint,
    /**
     * Entries of the destroyed queue, parked or not.
     */
    destroyed: bigint,
    /**
     * Entries of the key-value map.
     */
    kv: bigint,
  }
}
