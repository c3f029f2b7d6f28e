//! A guest that makes a fixed series of SQL calls on the database `app`.

use aedile_engine::wit::SqlErrorKind;
use aedile_tests_support::guests::modules::Module;

const IMPORTS: &str = r#"
(type $statement (func (param i32 i32 i32 i32 i32 i32 i32)))
(import "aedile:maintenance/sql@0.1.0" "query" (func $query (type $statement)))
(import "aedile:maintenance/sql@0.1.0" "execute" (func $execute (type $statement)))
(import "aedile:maintenance/sql@0.1.0" "autocommit" (func $autocommit (type $statement)))
(import "aedile:maintenance/sql@0.1.0" "begin" (func $begin (param i32 i32 i32 i32 i32 i32)))
(import "aedile:maintenance/sql@0.1.0" "commit" (func $commit (param i32 i32 i32 i32 i32)))
"#;

/// A step of the tick. Unless it says otherwise, an error traps.
#[derive(Clone, Copy)]
pub(super) enum Step {
    Query(&'static str),
    Begin,
    /// Returns from the tick if the transaction is redundant.
    BeginOnce,
    Execute(&'static str),
    Commit,
    Autocommit(&'static str),
    /// A statement that must fail in this way.
    Fails(&'static Step, SqlErrorKind),
    /// A call whose result is ignored.
    Unchecked(&'static Step),
    /// Reports more work if the last statement has changed a row.
    MoreIfChanged,
    /// Starts again until the steps before it have run this often.
    Times(u32),
    Trap,
    /// Makes this the tick's summary.
    Summary(&'static str),
    /// Writes two values to the key `cursor`, so that each tick changes it. It needs [`job_with_keys`].
    SaveCursor,
}

impl Step {
    /// The call, whose result is at 2048. Its text is appended to `data`, which is at 4096.
    fn call(self, data: &mut String) -> String {
        let mut statement = |text: &str| {
            let at = 4096 + data.len();
            data.push_str(text);
            vec![at, text.len(), 0, 0]
        };
        let (function, arguments) = match self {
            Self::Query(text) => ("query", statement(text)),
            Self::Execute(text) => ("execute", statement(text)),
            Self::Autocommit(text) => ("autocommit", statement(text)),
            Self::Begin => ("begin", vec![0, 0, 0]),
            Self::BeginOnce => ("begin", vec![1, 4096, 3]),
            Self::Commit => ("commit", vec![0, 0]),
            _ => panic!("this step is no call"),
        };
        let arguments = [vec![4096, 3], arguments, vec![2048]].concat();
        let pushed: Vec<_> = arguments
            .iter()
            .map(|value| format!("(i32.const {value})"))
            .collect();
        format!("(call ${function} {})", pushed.concat())
    }

    fn code(self, data: &mut String) -> String {
        let expect = |at: u32, byte: u8| {
            format!(
                "(if (i32.ne (i32.load8_u (i32.const {at})) (i32.const {byte})) (then unreachable))"
            )
        };
        match self {
            Self::Trap => "unreachable".to_owned(),
            Self::Summary(text) => {
                let (at, length) = (4096 + data.len(), text.len());
                data.push_str(text);
                format!(
                    "(i32.store (i32.const 1032) (i32.const {at}))
                     (i32.store (i32.const 1036) (i32.const {length}))"
                )
            }
            Self::SaveCursor => {
                const KEY: &str = "aedile/kv/job/cursor";
                let (at, length) = (4096 + data.len(), KEY.len());
                data.push_str(KEY);
                format!(
                    "(i32.store (i32.const 768) (i32.const {at}))
                     (i32.store (i32.const 772) (i32.const {length}))
                     (i32.store (i32.const 780) (i32.const 0))
                     (call $put (i32.const 768) (i32.const 1) (i32.const 2048))
                     (i32.store (i32.const 780) (i32.const 1))
                     (call $put (i32.const 768) (i32.const 1) (i32.const 2048))"
                )
            }
            Self::MoreIfChanged => {
                "(i32.store8 (i32.const 1056) (i32.ne (i32.load (i32.const 2072)) (i32.const 0)))"
                    .to_owned()
            }
            Self::Times(times) => format!(
                "(local.set $round (i32.add (local.get $round) (i32.const 1)))
                 (br_if $again (i32.lt_u (local.get $round) (i32.const {times})))"
            ),
            Self::Unchecked(step) => step.call(data),
            Self::Fails(step, kind) => {
                step.call(data) + &expect(2048, 1) + &expect(2056, kind as u8)
            }
            Self::BeginOnce => {
                self.call(data)
                    + &expect(2048, 0)
                    + "(if (i32.load8_u (i32.const 2052)) (then (return (i32.const 1024))))"
            }
            _ => self.call(data) + &expect(2048, 0),
        }
    }
}

/// The plugin `job`.
pub(super) fn job(steps: &[Step]) -> Module {
    module(steps, "", &["sql.query", "sql.execute"])
}

/// The same with the grant `commands.put-kv`.
pub(super) fn job_with_keys(steps: &[Step]) -> Module {
    let import =
        r#"(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))"#;
    module(
        steps,
        import,
        &["sql.query", "sql.execute", "commands.put-kv"],
    )
}

fn module(steps: &[Step], imports: &str, grants: &[&str]) -> Module {
    let mut data = "app".to_owned();
    let code = steps
        .iter()
        .map(|step| step.code(&mut data))
        .collect::<Vec<_>>()
        .join("\n");
    let source = format!(
        r#"{IMPORTS}{imports}
(memory (export "memory") 4)
(data (i32.const 4096) "{data}")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32) (local $round i32)
    (loop $again {code})
    (i32.const 1024))"#
    );
    Module::of("job", "1.0.0", grants, &source)
}
