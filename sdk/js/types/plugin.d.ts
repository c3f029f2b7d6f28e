/// <reference path="./interfaces/aedile-maintenance-backup.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-bucket.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-commands.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-health.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-http.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-job.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-labeled-metrics.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-logging.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-maintenance.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-metrics.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-nodes.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-records.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-run.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-secrets.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-sql.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-state.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-storage.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-streams.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-types.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-uploads.d.ts" />
/// <reference path="./interfaces/aedile-maintenance-versions.d.ts" />
declare module 'aedile:maintenance/plugin@0.1.0' {
  export type * as AedileMaintenanceBackup010 from 'aedile:maintenance/backup@0.1.0'; // import aedile:maintenance/backup@0.1.0
  export type * as AedileMaintenanceBucket010 from 'aedile:maintenance/bucket@0.1.0'; // import aedile:maintenance/bucket@0.1.0
  export type * as AedileMaintenanceCommands010 from 'aedile:maintenance/commands@0.1.0'; // import aedile:maintenance/commands@0.1.0
  export type * as AedileMaintenanceHealth010 from 'aedile:maintenance/health@0.1.0'; // import aedile:maintenance/health@0.1.0
  export type * as AedileMaintenanceHttp010 from 'aedile:maintenance/http@0.1.0'; // import aedile:maintenance/http@0.1.0
  export type * as AedileMaintenanceJob010 from 'aedile:maintenance/job@0.1.0'; // import aedile:maintenance/job@0.1.0
  export type * as AedileMaintenanceLabeledMetrics010 from 'aedile:maintenance/labeled-metrics@0.1.0'; // import aedile:maintenance/labeled-metrics@0.1.0
  export type * as AedileMaintenanceLogging010 from 'aedile:maintenance/logging@0.1.0'; // import aedile:maintenance/logging@0.1.0
  export type * as AedileMaintenanceMetrics010 from 'aedile:maintenance/metrics@0.1.0'; // import aedile:maintenance/metrics@0.1.0
  export type * as AedileMaintenanceNodes010 from 'aedile:maintenance/nodes@0.1.0'; // import aedile:maintenance/nodes@0.1.0
  export type * as AedileMaintenanceRecords010 from 'aedile:maintenance/records@0.1.0'; // import aedile:maintenance/records@0.1.0
  export type * as AedileMaintenanceRun010 from 'aedile:maintenance/run@0.1.0'; // import aedile:maintenance/run@0.1.0
  export type * as AedileMaintenanceSecrets010 from 'aedile:maintenance/secrets@0.1.0'; // import aedile:maintenance/secrets@0.1.0
  export type * as AedileMaintenanceSql010 from 'aedile:maintenance/sql@0.1.0'; // import aedile:maintenance/sql@0.1.0
  export type * as AedileMaintenanceState010 from 'aedile:maintenance/state@0.1.0'; // import aedile:maintenance/state@0.1.0
  export type * as AedileMaintenanceStorage010 from 'aedile:maintenance/storage@0.1.0'; // import aedile:maintenance/storage@0.1.0
  export type * as AedileMaintenanceStreams010 from 'aedile:maintenance/streams@0.1.0'; // import aedile:maintenance/streams@0.1.0
  export type * as AedileMaintenanceTypes010 from 'aedile:maintenance/types@0.1.0'; // import aedile:maintenance/types@0.1.0
  export type * as AedileMaintenanceUploads010 from 'aedile:maintenance/uploads@0.1.0'; // import aedile:maintenance/uploads@0.1.0
  export type * as AedileMaintenanceVersions010 from 'aedile:maintenance/versions@0.1.0'; // import aedile:maintenance/versions@0.1.0
  export * as maintenance from 'aedile:maintenance/maintenance@0.1.0'; // export aedile:maintenance/maintenance@0.1.0
}
