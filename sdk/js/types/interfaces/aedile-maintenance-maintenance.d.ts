declare module 'aedile:maintenance/maintenance@0.1.0' {
  /**
   * Validate a configuration, given as a JSON object. Called before the first tick with
   * that configuration. The error message is shown to the operator.
   */
  export function validateConfig(config: string): void;
  /**
   * Do a bounded amount of work.
   */
  export function tick(): Report;
  /**
   * The result of a successful tick.
   */
  export interface Report {
    /**
     * One line for the run history; empty for a tick that did nothing.
     */
    summary: string,
    /**
     * Number of items completed, in a unit that the plugin chooses.
     */
    done: bigint,
    /**
     * Number of items that failed.
     */
    failed: bigint,
    /**
     * Whether work remains. If so, the host starts another tick immediately.
     */
    more: boolean,
  }
  /**
   * A request to retry the tick later.
   */
  export interface Retry {
    /**
     * Minimum delay in milliseconds; 0 lets the host choose.
     */
    afterMs: bigint,
    /**
     * The reason, shown to the operator.
     */
    reason: string,
  }
  /**
   * The result of a failed tick.
   */
  export type Failure = FailureRetry | FailureReject;
  /**
   * A transient failure: retry after a delay.
   */
  export interface FailureRetry {
    tag: 'retry',
    val: Retry,
  }
  /**
   * A failure that an operator must fix. The message should say how.
   */
  export interface FailureReject {
    tag: 'reject',
    val: string,
  }
}
