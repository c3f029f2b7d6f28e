declare module 'aedile:maintenance/run@0.1.0' {
  /**
   * The JSON text of `aedile plugin run --input`, or none if the run has no input. Every tick
   * of the run gets the same value, also after a failover.
   * 
   * Since Aedile 0.1.1.
   */
  export function input(): string | undefined;
}
