/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/run@0.1.0' {
  /**
   * The JSON text of `aedile plugin run --input`, or none if the run has no input. Every tick
   * of the run gets the same value, also after a failover. Needs the grant `run.input`.
   * 
   * Since Aedile 0.1.1.
   */
  export function input(): string | undefined;
  /**
   * The tick's run. Its id stays the same through `more`, retries, swaps and failovers. The host
   * makes the id durable before it first returns it, and fails with a temporary error, such as
   * `unavailable`, if it cannot. Needs no grant, and does not count as a command.
   * 
   * Since Aedile 0.1.4.
   */
  export function current(): Info;
  /**
   * What started the tick's run. Unlike `current`, it stores nothing, so an idle tick that calls
   * it appends nothing to the log. Needs no grant.
   * 
   * Since Aedile 0.1.4.
   */
  export function currentTrigger(): Trigger;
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
}
