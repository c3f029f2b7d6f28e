declare module 'aedile:maintenance/sql@0.1.0' {
  /**
   * The database's dialect: `postgres`, `mysql` (also for MariaDB) or `sqlite`. Needs the grant
   * `sql.query`.
   */
  export function dialect(database: string): string;
  /**
   * Run one statement that reads. It joins the open transaction, and is read-only if there is
   * none. Needs the grant `sql.query`.
   */
  export function query(database: string, statement: string, parameters: Array<Value>): ResultSet;
  /**
   * Open a transaction. Of the plugin's transactions with the same key, at most one commits. A
   * key has 1 to 512 bytes; using it again in a tick that has seen it committed is an error.
   * Needs the grant `sql.execute`.
   */
  export function begin(database: string, key: string | undefined): Start;
  /**
   * Run one statement in the open transaction. An error rolls back the whole transaction, and
   * further statements fail until `commit` or `rollback` ends it. A dry run only prepares the
   * statement. Needs the destructive grant `sql.execute`.
   */
  export function execute(database: string, statement: string, parameters: Array<Value>): ResultSet;
  /**
   * Commit the open transaction, and store up to 16 KiB with its key for later duplicates. The
   * transaction ends in any case. After an error other than `outcome-unknown`, nothing was
   * committed. Needs the grant `sql.execute`.
   */
  export function commit(database: string, stored: Uint8Array): void;
  /**
   * Roll back the open transaction, if any. The end of the tick does the same. Needs the grant
   * `sql.execute`.
   */
  export function rollback(database: string): void;
  /**
   * Run and commit one statement outside a transaction, such as `SET` or `VACUUM`. A repeated
   * tick repeats it. Needs the grant `sql.execute`.
   */
  export function autocommit(database: string, statement: string, parameters: Array<Value>): ResultSet;
  /**
   * A parameter, or a field of a row. A type without a case of its own is `text`, and so is a
   * value that does not fit its case, such as a zero date.
   */
  export type Value = ValueNull | ValueBoolean | ValueInteger | ValueReal | ValueDecimal | ValueText | ValueBytes | ValueDate | ValueTime | ValueDateTime | ValueInstant | ValueJson;
  /**
   * `NULL`.
   */
  export interface ValueNull {
    tag: 'null',
  }
  /**
   * MySQL and SQLite return booleans as integers.
   */
  export interface ValueBoolean {
    tag: 'boolean',
    val: boolean,
  }
  /**
   * An integer. Larger ones are decimals.
   */
  export interface ValueInteger {
    tag: 'integer',
    val: bigint,
  }
  /**
   * A floating-point number.
   */
  export interface ValueReal {
    tag: 'real',
    val: number,
  }
  /**
   * An exact number, such as `-12.50`.
   */
  export interface ValueDecimal {
    tag: 'decimal',
    val: string,
  }
  /**
   * Text. The database converts a parameter to the type that the statement needs.
   */
  export interface ValueText {
    tag: 'text',
    val: string,
  }
  /**
   * Binary data.
   */
  export interface ValueBytes {
    tag: 'bytes',
    val: Uint8Array,
  }
  /**
   * A date, such as `2027-01-31`.
   */
  export interface ValueDate {
    tag: 'date',
    val: string,
  }
  /**
   * A time of day, such as `23:59:59.5`.
   */
  export interface ValueTime {
    tag: 'time',
    val: string,
  }
  /**
   * A date and time without a zone, such as `2027-01-31T23:59:59.5`.
   */
  export interface ValueDateTime {
    tag: 'date-time',
    val: string,
  }
  /**
   * A point in time in RFC 3339, such as `2027-01-31T23:59:59.5Z`. Results are in UTC.
   */
  export interface ValueInstant {
    tag: 'instant',
    val: string,
  }
  /**
   * JSON text.
   */
  export interface ValueJson {
    tag: 'json',
    val: string,
  }
  /**
   * A column of a result.
   */
  export interface Column {
    /**
     * Its name, which need not be unique.
     */
    name: string,
    /**
     * The database's name for its type in lower case, such as `uuid`. Empty if unknown.
     */
    typeName: string,
  }
  /**
   * The complete result of a statement.
   */
  export interface ResultSet {
    /**
     * The columns.
     */
    columns: Array<Column>,
    /**
     * The rows, each with one value per column.
     */
    rows: Array<Array<Value>>,
    /**
     * The number of rows that the statement inserted, updated or deleted.
     */
    changed: bigint,
  }
  /**
   * The cause of a `sql-error`.
   * # Variants
   * 
   * ## `"unlisted-database"`
   * 
   * The node lists no database of this name for the plugin.
   * ## `"invalid-argument"`
   * 
   * The host refused a statement, parameter or key, or the order of the calls.
   * ## `"statement"`
   * 
   * The database refused the statement because of its syntax, a name, a type or a value.
   * ## `"constraint"`
   * 
   * The statement violates a constraint.
   * ## `"denied"`
   * 
   * The login lacks a privilege, or a safety check refused the call.
   * ## `"result-too-large"`
   * 
   * The result is larger than a host call may carry.
   * ## `"conflict"`
   * 
   * Temporary: a deadlock, a lock timeout or a serialization failure.
   * ## `"timeout"`
   * 
   * Temporary: the statement ran out of time and was cancelled.
   * ## `"unavailable"`
   * 
   * Temporary: the database cannot be reached, or accepts no writes now.
   * ## `"outcome-unknown"`
   * 
   * Temporary: the reply was lost, so the write may have been committed.
   */
  export type SqlErrorKind = 'unlisted-database' | 'invalid-argument' | 'statement' | 'constraint' | 'denied' | 'result-too-large' | 'conflict' | 'timeout' | 'unavailable' | 'outcome-unknown';
  /**
   * Why a call failed.
   */
  export interface SqlError {
    /**
     * The cause.
     */
    kind: SqlErrorKind,
    /**
     * The database's message, or the host's.
     */
    message: string,
    /**
     * The SQLSTATE, such as `23505`. For SQLite, it is the closest equivalent.
     */
    sqlstate?: string,
    /**
     * MySQL's error number, or SQLite's extended result code.
     */
    code?: number,
  }
  /**
   * The answer to `begin`.
   */
  export type Start = StartStarted | StartRedundant;
  /**
   * The transaction is open.
   */
  export interface StartStarted {
    tag: 'started',
  }
  /**
   * A transaction with this key has committed, with this result. None is open.
   */
  export interface StartRedundant {
    tag: 'redundant',
    val: Uint8Array,
  }
}
