declare module 'aedile:maintenance/logging@0.1.0' {
  /**
   * Write one line to the host's log under the plugin's name. Control characters are
   * escaped. Lines that exceed the tick's log budget are dropped and counted.
   */
  export function log(level: Level, message: string): void;
  /**
   * The severity of a log line.
   * # Variants
   * 
   * ## `"debug"`
   * 
   * Diagnostic detail for the plugin's author.
   * ## `"info"`
   * 
   * Normal activity.
   * ## `"warn"`
   * 
   * A problem that an operator should investigate.
   * ## `"error"`
   * 
   * A problem that needs immediate attention.
   */
  export type Level = 'debug' | 'info' | 'warn' | 'error';
}
