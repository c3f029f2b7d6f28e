// Generated from the host's function table by `make generated`; do not edit.

export * as backup from 'aedile:maintenance/backup@0.1.0';
export * as bucket from 'aedile:maintenance/bucket@0.1.0';
export * as commands from 'aedile:maintenance/commands@0.1.0';
export * as health from 'aedile:maintenance/health@0.1.0';
export * as http from 'aedile:maintenance/http@0.1.0';
export * as job from 'aedile:maintenance/job@0.1.0';
export * as labeledMetrics from 'aedile:maintenance/labeled-metrics@0.1.0';
export * as logging from 'aedile:maintenance/logging@0.1.0';
export * as metrics from 'aedile:maintenance/metrics@0.1.0';
export * as nodes from 'aedile:maintenance/nodes@0.1.0';
export * as records from 'aedile:maintenance/records@0.1.0';
export * as run from 'aedile:maintenance/run@0.1.0';
export * as secrets from 'aedile:maintenance/secrets@0.1.0';
export * as state from 'aedile:maintenance/state@0.1.0';
export * as storage from 'aedile:maintenance/storage@0.1.0';
export * as streams from 'aedile:maintenance/streams@0.1.0';
export * as uploads from 'aedile:maintenance/uploads@0.1.0';
export * as versions from 'aedile:maintenance/versions@0.1.0';
