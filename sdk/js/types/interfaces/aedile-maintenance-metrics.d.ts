declare module 'aedile:maintenance/metrics@0.1.0' {
  /**
   * Add to a counter. Names are lower-case words joined by underscores, at most 64 bytes
   * long. A tick may use 64 names; further names are dropped and counted.
   * 
   * Since Aedile 0.1.0.
   */
  export function count(name: string, by: bigint): void;
  /**
   * Set a gauge.
   * 
   * Since Aedile 0.1.0.
   */
  export function gauge(name: string, value: number): void;
}
