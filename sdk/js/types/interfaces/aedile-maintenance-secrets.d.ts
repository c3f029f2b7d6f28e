/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/secrets@0.1.0' {
  /**
   * The current value of a secret, without surrounding whitespace. The host masks it in the
   * tick's log, summary, errors and metric labels. A dry run gets `dry-run-secret-NAME` instead.
   * 
   * Fails with `not-configured` if the node does not list the name for this plugin, and with
   * `unavailable` if it cannot read the value.
   */
  export function get(name: string): string;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
}
