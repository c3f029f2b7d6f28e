declare module 'aedile:maintenance/types@0.1.0' {
  /**
   * Identifies an object in the catalog. A correct node never reuses an id.
   */
  export type ObjectId = bigint;
  /**
   * Identifies a stream.
   */
  export type StreamId = bigint;
  /**
   * Identifies a node. Negative ids are valid.
   */
  export type NodeId = number;
  /**
   * Index of a row of the metadata log. The first row has index 1.
   */
  export type LogIndex = bigint;
  /**
   * Milliseconds since the Unix epoch.
   */
  export type TimestampMs = bigint;
  /**
   * How to handle the data of a destroyed object.
   * # Variants
   * 
   * ## `"delete"`
   * 
   * Delete the object from storage.
   * ## `"keep-data"`
   * 
   * Keep the object in storage, because a composite links it.
   * ## `"deep-delete"`
   * 
   * The object is a composite: delete the objects it links, then the composite.
   */
  export type Operation = 'delete' | 'keep-data' | 'deep-delete';
  /**
   * The result of a proposed command, or of one item in it.
   */
  export type Answer = AnswerApplied | AnswerRedundant | AnswerRejected | AnswerUnknown;
  /**
   * The command changed the state.
   */
  export interface AnswerApplied {
    tag: 'applied',
  }
  /**
   * The command had no effect, because the change had already been made.
   */
  export interface AnswerRedundant {
    tag: 'redundant',
  }
  /**
   * The host or the log rejected the command, for the given reason.
   */
  export interface AnswerRejected {
    tag: 'rejected',
    val: string,
  }
  /**
   * The result is unknown: the reply was lost, and a snapshot has replaced that part
   * of the log. No action is needed, because the next tick reads the resulting
   * state.
   */
  export interface AnswerUnknown {
    tag: 'unknown',
  }
  /**
   * A host function error that the plugin may handle. Losing the lease or exceeding a
   * limit aborts the tick instead.
   */
  export type HostError = HostErrorInvalidArgument | HostErrorUnavailable;
  /**
   * An argument is out of range. The message names it and the valid range.
   */
  export interface HostErrorInvalidArgument {
    tag: 'invalid-argument',
    val: string,
  }
  /**
   * The host is temporarily unable to serve the call; the next tick may succeed.
   */
  export interface HostErrorUnavailable {
    tag: 'unavailable',
    val: string,
  }
  /**
   * The cause of a `call-error`.
   * # Variants
   * 
   * ## `"invalid-argument"`
   * 
   * An argument is malformed or out of range.
   * ## `"unavailable"`
   * 
   * A dependency failed; a later tick may succeed. The call may have taken effect.
   * ## `"timeout"`
   * 
   * No complete response arrived in time. The call may have taken effect.
   * ## `"denied"`
   * 
   * The store, PicoMQ or a safety check refused the request.
   * ## `"limit-exceeded"`
   * 
   * The request exceeds a limit of the host.
   * ## `"not-found"`
   * 
   * The source of a copy does not exist.
   * ## `"not-configured"`
   * 
   * The node lacks a setting that the function needs.
   * ## `"unsupported"`
   * 
   * The host or the store does not support the function.
   * ## `"unlisted-origin"`
   * 
   * The URL, or the target of a redirect, has an origin that the operator has not listed.
   * ## `"response-too-large"`
   * 
   * The response is larger than a host call may carry.
   * ## `"key-outside-prefix"`
   * 
   * The key does not name a location below the plugin's prefix.
   * ## `"versioning-off"`
   * 
   * The bucket does not have versioning enabled.
   */
  export type ErrorKind = 'invalid-argument' | 'unavailable' | 'timeout' | 'denied' | 'limit-exceeded' | 'not-found' | 'not-configured' | 'unsupported' | 'unlisted-origin' | 'response-too-large' | 'key-outside-prefix' | 'versioning-off';
  /**
   * An error with a cause that a plugin can act on.
   */
  export interface CallError {
    /**
     * The cause.
     */
    kind: ErrorKind,
    /**
     * A description for the operator.
     */
    message: string,
  }
}
