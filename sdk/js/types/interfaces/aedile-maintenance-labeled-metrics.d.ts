declare module 'aedile:maintenance/labeled-metrics@0.1.0' {
  /**
   * Add to a counter.
   */
  export function count(name: string, labels: Array<Label>, by: bigint): void;
  /**
   * Set a gauge. It is removed when a later tick succeeds without setting it. Ticks that
   * continue one another through `more` count as one.
   */
  export function gauge(name: string, labels: Array<Label>, value: number): void;
  /**
   * One dimension of a series.
   */
  export interface Label {
    /**
     * Spelled like a metric name. `plugin`, `version`, `name`, `job` and `instance` are
     * reserved.
     */
    name: string,
    /**
     * Any text of up to 256 bytes. An empty value is the same as omitting the label.
     */
    value: string,
  }
}
