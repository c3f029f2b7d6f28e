/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/health@0.1.0' {
  /**
   * Jobs by name. Paginated as in `state`. The list may be empty in a dry run.
   */
  export function jobs(after: string | undefined, limit: number): Array<JobHealth>;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * Whether a job is doing its work.
   * # Variants
   * 
   * ## `"ok"`
   * 
   * Its latest attempt succeeded, and no run is overdue.
   * ## `"new"`
   * 
   * It has made no attempt yet.
   * ## `"off"`
   * 
   * An operator has disabled or stopped it.
   * ## `"late"`
   * 
   * A due run has not started within the grace period.
   * ## `"failing"`
   * 
   * Its latest attempt did not succeed.
   */
  export type Condition = 'ok' | 'new' | 'off' | 'late' | 'failing';
  /**
   * A period of alerting that has ended.
   */
  export interface Incident {
    /**
     * `late` or `failing`.
     */
    condition: Condition,
    /**
     * The `since` that the job had during the period.
     */
    since: bigint,
    /**
     * When the period ended.
     */
    until: bigint,
    /**
     * What was wrong. It may contain the job's own text.
     */
    reason: string,
  }
  /**
   * An automatic rollback.
   */
  export interface Rollback {
    /**
     * The revision that was undone.
     */
    revision: bigint,
    /**
     * When it was undone.
     */
    at: bigint,
    /**
     * Why it was undone. It may contain the job's own text.
     */
    reason: string,
  }
  /**
   * The health of one job.
   */
  export interface JobHealth {
    /**
     * Name of the plugin as it was deployed.
     */
    name: string,
    /**
     * Its current condition.
     */
    condition: Condition,
    /**
     * When it became late or started failing. A change of leader does not affect it.
     */
    since?: bigint,
    /**
     * Why it has this condition; empty if it is ok. It may contain the job's own text.
     */
    reason: string,
    /**
     * Whether a run has failed for good since the last success.
     */
    permanent: boolean,
    /**
     * Whether an operator should be told: the job is late, its failure is permanent, or it has
     * been failing for 5 minutes.
     */
    alerting: boolean,
    /**
     * When an attempt last succeeded.
     */
    lastSuccess?: bigint,
    /**
     * When the next run is due.
     */
    nextRun?: bigint,
    /**
     * The latest period of alerting that has ended, which may have fallen between two calls.
     */
    resolved?: Incident,
    /**
     * The latest automatic rollback among the stored revisions.
     */
    rollback?: Rollback,
  }
}
