/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/job@0.1.0' {
  /**
   * The tick's time, from the database clock. It is constant during the tick, which
   * keeps ticks deterministic.
   */
  export function now(): TimestampMs;
  /**
   * Name of the plugin as it was deployed.
   */
  export function plugin(): string;
  /**
   * Name of the node that holds the lease.
   */
  export function node(): string;
  /**
   * Epoch of the lease: the fencing token of this term.
   */
  export function epoch(): bigint;
  /**
   * The plugin's configuration as JSON text: an object, `{}` if none was given.
   */
  export function config(): string;
  /**
   * Remaining CPU time for this tick, in milliseconds.
   */
  export function cpuLeftMs(): bigint;
  /**
   * Remaining wall-clock time for this tick, in milliseconds.
   */
  export function wallLeftMs(): bigint;
  /**
   * True once the tick should return: the node is stopping, the lease is ending or the
   * budget is nearly exhausted. A tick that keeps running is interrupted.
   */
  export function shouldStop(): boolean;
  /**
   * A seed for pseudo-random choices. Rerunning the same tick, as a plan does, gives the
   * same seed.
   */
  export function seed(): bigint;
  /**
   * The next number of `wasi:random`'s generator, for a module without WASI. It is
   * unpredictable in a live tick, and derives from `seed` in a dry run.
   */
  export function random(): bigint;
  export type TimestampMs = import('aedile:maintenance/types@0.1.0').TimestampMs;
  export type NodeId = import('aedile:maintenance/types@0.1.0').NodeId;
}
