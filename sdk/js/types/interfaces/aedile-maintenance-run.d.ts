/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/run@0.1.0' {
  /**
   * The JSON text of `aedile plugin run --input`, or none if the run has no input. Every tick
   * of the run gets the same value, also after a failover. Needs the grant `run.input`.
   */
  export function input(): string | undefined;
  /**
   * The tick's run. Its id stays the same through `more`, retries, swaps and failovers. The host
   * makes the id durable before it first returns it, and fails with a temporary error, such as
   * `unavailable`, if it cannot. Needs no grant, and does not count as a command.
   */
  export function current(): Info;
  /**
   * What started the tick's run. Unlike `current`, it stores nothing, so an idle tick that calls
   * it appends nothing to the log. Needs no grant.
   */
  export function currentTrigger(): Trigger;
  /**
   * The tick's attempt, as it is now. It stores nothing, and needs no grant.
   */
  export function attempt(): AttemptInfo;
  /**
   * The run's totals before this tick; zero in a dry run. A tick that calls this must describe
   * the whole run in its summary, because the host then adds no totals to it. Needs no grant.
   */
  export function totals(): RunTotals;
  /**
   * Says that the run must wait, and why. Return a report next. Unless the tick fails, it is then
   * neither a success nor a failure: the host closes its connections, and continues the run with
   * another tick after 1 to 15 s, whatever `more` says. Needs no grant.
   */
  export function pause(reason: string): void;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * What started a run.
   * # Variants
   * 
   * ## `"schedule"`
   * 
   * The plugin's interval or cron expression.
   * ## `"request"`
   * 
   * A request, such as `aedile plugin run`.
   * ## `"pass"`
   * 
   * A single pass, such as `aedile run --until-idle`.
   */
  export type Trigger = 'schedule' | 'request' | 'pass';
  /**
   * Identifies a run.
   */
  export interface Info {
    /**
     * An opaque id of at most 64 characters of a-z, 0-9 and `-`, usable as an idempotency key.
     * Different runs never share one, even after a restore or in another cluster. Every dry
     * run has the id `dry-run`.
     */
    id: string,
    /**
     * What started the run.
     */
    trigger: Trigger,
    /**
     * Milliseconds since the Unix epoch. This is the cron time, also for a request that stands
     * in for one. For an interval, it is the start of its first tick. Other
     * requests and passes have none.
     */
    scheduledAt?: bigint,
  }
  /**
   * What an operator has found out about work whose outcome was unknown.
   * # Variants
   * 
   * ## `"done"`
   * 
   * It has taken effect, and must not be done again.
   * ## `"not-done"`
   * 
   * It has not, and is to be done.
   */
  export type Declaration = 'done' | 'not-done';
  /**
   * An operator's `aedile runs retry`.
   */
  export interface OperatorRetry {
    /**
     * The same in all attempts of this retry, and in no other retry.
     */
    id: string,
    /**
     * The flag `--done` or `--not-done`.
     */
    declared?: Declaration,
    /**
     * Whether the metadata has since been restored or lost commits, so that the plugin's keys
     * may show less than the run has done.
     */
    isLost: boolean,
  }
  /**
   * What a tick needs in order to do nothing twice.
   */
  export interface AttemptInfo {
    /**
     * Whether the manifest or the job's settings say `idempotent`.
     */
    isIdempotent: boolean,
    /**
     * The retry that the tick serves, if any.
     */
    retry?: OperatorRetry,
    /**
     * Whether an earlier attempt may have taken effect without a mark from this version of the
     * job: under other settings, under an earlier release, or before the run was retried.
     */
    hasEarlierEffects: boolean,
    /**
     * Whether this tick has sent a POST or PATCH that may have been carried out. That is any
     * which got a connection, unless it was answered with 307, 308, 503, or a 4xx other than 409.
     */
    hasSent: boolean,
    /**
     * Whether the host is ending the tick, and will repeat it if it reports `more`. Unlike
     * `job.should-stop`, it ignores the tick's limits.
     */
    isStopping: boolean,
  }
  /**
   * What the earlier ticks of a run have done, in all of its attempts.
   */
  export interface RunTotals {
    /**
     * The items that they reported as done.
     */
    done: bigint,
    /**
     * The items that they reported as failed.
     */
    failed: bigint,
    /**
     * The rows that their committed SQL has changed.
     */
    changedRows: bigint,
    /**
     * Whether a crash, an interruption or a failure may have left some work uncounted.
     */
    atLeast: boolean,
  }
}
