/// <reference path="./aedile-maintenance-types.d.ts" />
declare module 'aedile:maintenance/nodes@0.1.0' {
  /**
   * Registered nodes by id, from the tick's view. Paginated as in `state`.
   */
  export function status(after: NodeId | undefined, limit: number): Array<NodeStatus>;
  export type NodeId = import('aedile:maintenance/types@0.1.0').NodeId;
  export type CallError = import('aedile:maintenance/types@0.1.0').CallError;
  /**
   * What the log says about a registered node.
   */
  export interface NodeStatus {
    /**
     * The node.
     */
    id: NodeId,
    /**
     * False once the node has stopped or PicoMQ has declared it dead. None if this version of
     * PicoMQ records neither.
     */
    live?: boolean,
  }
}
