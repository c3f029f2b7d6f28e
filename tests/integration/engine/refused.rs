//! Modules that are rejected, and the errors that explain why.

use std::sync::Arc;
use std::time::Duration;

use aedile_clock::{BootInstant, Clock, Sleep, SystemClock, UnixMillis};
use aedile_engine::{Engine, EngineOptions, Grants, LoadError, ManifestError};
use aedile_tests_support::guests::{Trial, engine, grants, guest, module};

/// The refusal of a guest that is granted everything.
async fn refusal(name: &str) -> (LoadError, String) {
    let error = Trial::refusal(engine(), name, &Grants::all()).await;
    let text = error.to_string();
    assert!(!text.contains('\n') && text.len() < 1000, "{text}");
    (error, text)
}

/// The refusal by an engine with other bounds.
async fn bounded(name: &str, change: impl FnOnce(&mut EngineOptions)) -> LoadError {
    let mut options = EngineOptions::default();
    change(&mut options);
    let engine = Engine::new(options, Arc::new(SystemClock)).expect("an engine");
    Trial::refusal(&engine, name, &Grants::all()).await
}

const FLOW: &str = "the control-flow complexity of a function (blocks, branches and indirect calls, \
                    weighted by local variables and nesting)";

#[track_caller]
fn too_complex(error: &LoadError, what: &str) {
    match error {
        LoadError::TooComplex { what: found, .. } => assert_eq!(*found, what),
        error => panic!("{error}"),
    }
}

#[track_caller]
fn assert_contains(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "`{part}` is not in: {text}");
    }
}

#[tokio::test]
async fn what_is_not_wasm() {
    for (bytes, expected) in [
        (&b""[..], "it is empty"),
        (b"(module)", "wasm-tools parse"),
        (b"\n (component)", "wasm-tools parse"),
        (b"\x7fELF\x02\x01", "--target wasm32-unknown-unknown"),
        (b"\0asm", "unknown Wasm version"),
        (b"\0asm\x02\0\0\0", "unknown Wasm version (header 02000000)"),
        (b"PK\x03\x04", "begins with the bytes 504b0304"),
    ] {
        let error = engine().load(bytes.to_vec(), &Grants::all()).await;
        let error = error.expect_err("it is refused");
        assert!(matches!(error, LoadError::NotWasm { .. }), "{error}");
        assert_contains(&error.to_string(), &[expected]);
        assert_eq!(engine().inspect(bytes), Err(error));
    }
}

/// Cut anywhere, or with any byte changed, a module is refused or loads; it
/// never breaks the engine.
#[tokio::test]
async fn broken_bytes_are_refused() {
    let whole = guest("well_behaved");
    for length in 8..whole.len() - 1 {
        let error = engine().inspect(&whole[..length]);
        assert!(error.is_err(), "cut at {length}");
    }
    for at in 0..whole.len() {
        let mut bytes = whole.clone();
        bytes[at] ^= 0x55;
        if let Err(error) = engine().inspect(&bytes) {
            assert!(error.to_string().len() < 10_000);
        }
    }
}

/// Cyclic package dependencies would overflow the stack of the WIT metadata decoder.
#[tokio::test]
async fn metadata_of_two_versions() {
    let whole = guest("page_of_everything");
    let positions: Vec<usize> = (0..whole.len())
        .filter(|at| whole[*at..].starts_with(b"@0.1.0"))
        .collect();
    assert!(positions.len() > 8, "{positions:?}");
    let mut refused = 0;
    for position in &positions {
        let mut bytes = whole.clone();
        bytes[position + 5] = b'9';
        refused += usize::from(engine().inspect(&bytes).is_err());
    }
    assert!(refused > 8, "{refused}");
}

/// A type within a type within a type, a hundred thousand deep: the parser
/// would call itself for each.
#[tokio::test]
async fn types_within_types() {
    let mut section = vec![1];
    for _ in 0..100_000 {
        section.extend([0x41, 1, 1]);
    }
    section.extend([0x41, 0]);
    let mut component = b"\0asm\x0d\0\x01\0".to_vec();
    append_section(&mut component, 7, &section);
    too_complex(
        &engine().inspect(&component).expect_err("it is refused"),
        "the number of nested types",
    );
    let mut metadata = vec![14];
    metadata.extend(b"component-type");
    metadata.extend(&component);
    let mut module = b"\0asm\x01\0\0\0".to_vec();
    append_section(&mut module, 0, &metadata);
    too_complex(
        &engine().inspect(&module).expect_err("it is refused"),
        "the number of nested types",
    );
}

fn append_section(bytes: &mut Vec<u8>, id: u8, contents: &[u8]) {
    bytes.push(id);
    let length = contents.len();
    bytes.extend([
        (length & 0x7f) as u8 | 0x80,
        (length >> 7 & 0x7f) as u8 | 0x80,
        (length >> 14 & 0x7f) as u8,
    ]);
    bytes.extend(contents);
}

#[tokio::test]
async fn delete_kv() {
    let some = grants(&["state", "commands.put-kv"]);
    let error = Trial::refusal(engine(), "delete_kv", &some).await;
    assert!(matches!(error, LoadError::NotGranted { .. }), "{error}");
    assert_contains(
        &error.to_string(),
        &[
            "imports `commands.delete-kv`",
            "add \"commands.delete-kv\" to the plugin's `grants`",
        ],
    );
    let granted = grants(&["commands.delete-kv"]);
    let plugin = engine().load(guest("delete_kv"), &granted).await;
    let imports = plugin.expect("it is granted").imports().to_vec();
    assert_eq!(imports, granted.iter().copied().collect::<Vec<_>>());
}

#[tokio::test]
async fn trim_stream() {
    let error = Trial::refusal(engine(), "trim_stream", &Grants::default()).await;
    assert_contains(&error.to_string(), &["commands.trim-stream", "destructive"]);
}

#[tokio::test]
async fn more_than_its_manifest() {
    let (error, text) = refusal("more_than_its_manifest").await;
    assert!(matches!(error, LoadError::NotRequested { .. }), "{error}");
    assert_contains(&text, &["commands.delete-kv", "manifest"]);
}

#[tokio::test]
async fn wasi_keyvalue() {
    let (error, text) = refusal("wasi_keyvalue").await;
    assert!(matches!(error, LoadError::ForeignImport { .. }), "{error}");
    assert_contains(
        &text,
        &["`wasi:keyvalue/store@0.2.0`", "of WASI 0.2 can be imported"],
    );
}

#[tokio::test]
async fn foreign_export() {
    let (error, text) = refusal("foreign_export").await;
    assert!(matches!(error, LoadError::MissingExport { .. }), "{error}");
    assert_contains(
        &text,
        &[
            "`aedile:maintenance/maintenance@0.1.0`",
            "exports `run`",
            "world `aedile:maintenance/plugin`",
        ],
    );
}

#[tokio::test]
async fn empty_component() {
    let (error, text) = refusal("empty_component").await;
    assert!(matches!(error, LoadError::MissingExport { .. }), "{error}");
    assert_contains(&text, &["exports nothing"]);
}

#[tokio::test]
async fn empty_module() {
    let (error, text) = refusal("empty_module").await;
    assert_eq!(error, LoadError::NoWorld);
    assert_contains(&text, &["no WIT metadata", "aedile-plugin"]);
}

#[tokio::test]
async fn metadata_without_exports() {
    let (error, text) = refusal("metadata_without_exports").await;
    assert!(matches!(error, LoadError::Wrap { .. }), "{error}");
    assert_contains(&text, &["aedile:maintenance/maintenance@0.1.0"]);
}

#[tokio::test]
async fn preview1() {
    let (error, text) = refusal("preview1").await;
    assert!(matches!(error, LoadError::Preview1 { .. }), "{error}");
    assert_contains(
        &text,
        &[
            "WASI preview 1",
            "`wasi_snapshot_preview1.fd_write`",
            "cargo build --release --target wasm32-unknown-unknown",
        ],
    );
}

#[tokio::test]
async fn wrong_version() {
    let (error, text) = refusal("wrong_version").await;
    assert!(matches!(error, LoadError::WrongVersion { .. }), "{error}");
    assert_contains(&text, &["@0.2.0`", "supports aedile:maintenance@0.1.0"]);
}

#[tokio::test]
async fn newer_function() {
    let (error, text) = refusal("newer_function").await;
    assert!(
        matches!(error, LoadError::UnknownFunction { .. }),
        "{error}"
    );
    assert_contains(&text, &["`frobnicate` of `job`", "newer host"]);
}

#[tokio::test]
async fn wrong_type() {
    let (error, text) = refusal("wrong_type").await;
    assert!(matches!(error, LoadError::Mismatch { .. }), "{error}");
    assert_contains(&text, &["lapsed-count", "aedile:maintenance@0.1.0"]);
}

#[tokio::test]
async fn no_manifest() {
    let (error, text) = refusal("no_manifest").await;
    assert_eq!(error, LoadError::Manifest(ManifestError::Missing));
    assert_contains(
        &text,
        &["no manifest", "`aedile:manifest`", "plugins/README.md"],
    );
}

#[tokio::test]
async fn bad_manifest() {
    let (error, text) = refusal("bad_manifest").await;
    assert!(
        matches!(error, LoadError::Manifest(ManifestError::Json(_))),
        "{error}"
    );
    assert_contains(&text, &["unknown field `color`", "`config-schema`"]);
}

/// The schema's content is not validated here, but its depth is limited.
#[tokio::test]
async fn deep_manifest() {
    let (error, text) = refusal("deep_manifest").await;
    assert!(
        matches!(error, LoadError::Manifest(ManifestError::Json(_))),
        "{error}"
    );
    assert_contains(&text, &["recursion limit"]);
}

/// It would be ambiguous which manifest applies.
#[tokio::test]
async fn two_manifests() {
    let (error, _) = refusal("two_manifests").await;
    assert_eq!(error, LoadError::Manifest(ManifestError::Several(2)));
}

#[tokio::test]
async fn many_functions() {
    // Beside its twelve it has the three that every guest has.
    too_complex(
        &bounded("many_functions", |options| options.functions = 14).await,
        "the number of functions",
    );
}

#[tokio::test]
async fn long_function() {
    too_complex(
        &bounded("long_function", |options| options.function_bytes = 500).await,
        "the size of a function in bytes",
    );
}

#[tokio::test]
async fn wide_function() {
    too_complex(
        &refusal("wide_function").await.0,
        "the number of parameters of a function",
    );
}

/// A quarter of a megabyte of such code took two minutes and seven gigabytes to
/// compile before this was bounded.
#[tokio::test]
async fn many_results() {
    too_complex(
        &refusal("many_results").await.0,
        "the number of results of a function",
    );
}

/// Compiling it takes the square of its length, in time or in memory.
#[tokio::test]
async fn deep_blocks() {
    too_complex(
        &bounded("deep_blocks", |options| options.function_flow = 200).await,
        FLOW,
    );
}

#[tokio::test]
async fn many_branches() {
    too_complex(
        &bounded("many_branches", |options| options.function_flow = 200).await,
        FLOW,
    );
    too_complex(
        &bounded("many_branches", |options| options.flow = 200).await,
        "the control-flow complexity of all functions",
    );
}

/// Ten thousand loops of four parameters took twelve gigabytes to compile.
#[tokio::test]
async fn many_loops() {
    too_complex(
        &bounded("many_loops", |options| options.function_flow = 200).await,
        FLOW,
    );
}

/// Eleven kilobytes of it took 49 s to compile before its entries were counted.
#[tokio::test]
async fn a_large_table_of_branches() {
    let entries = "$again ".repeat(9_000);
    let text = format!("(func (loop $again (br_table {entries} (i32.const 0))))");
    let error = engine().inspect(&module("slow", &text));
    too_complex(&error.expect_err("it is refused"), FLOW);
}

/// 160 kilobytes of it took 105 s to compile before these calls were counted.
#[tokio::test]
async fn many_calls_through_a_table() {
    let calls = "(call_indirect (type $empty) (i32.const 0))".repeat(7_500);
    let text = format!("(type $empty (func)) (table 1 funcref) (func {calls})");
    let error = engine().inspect(&module("slow", &text));
    too_complex(&error.expect_err("it is refused"), FLOW);
}

#[tokio::test]
async fn wide_block() {
    too_complex(
        &refusal("wide_block").await.0,
        "the number of parameters of a block",
    );
}

#[tokio::test]
async fn many_locals() {
    too_complex(
        &bounded("many_locals", |options| options.locals = 50).await,
        "the number of local variables",
    );
}

#[tokio::test]
async fn nested_components() {
    too_complex(
        &refusal("nested_components").await.0,
        "the number of component instances",
    );
}

#[tokio::test]
async fn initial_memory() {
    let (error, text) = refusal("initial_memory").await;
    let expected = LoadError::InitialMemory {
        found: 2000 << 16,
        limit: 120 << 20,
    };
    assert_eq!(error, expected);
    assert_contains(&text, &["131072000 bytes", "stack-size"]);
}

#[tokio::test]
async fn initial_table() {
    too_complex(
        &refusal("initial_table").await.0,
        "the number of initial table elements",
    );
}

#[tokio::test]
async fn threads() {
    let (error, text) = refusal("threads").await;
    assert!(matches!(error, LoadError::Invalid { .. }), "{error}");
    assert_contains(&text, &["threads must be enabled"]);
}

#[tokio::test]
async fn garbage_collection() {
    let (error, _) = refusal("garbage_collection").await;
    assert!(matches!(error, LoadError::Invalid { .. }), "{error}");
}

#[tokio::test]
async fn exceptions() {
    let (error, text) = refusal("exceptions").await;
    assert!(matches!(error, LoadError::Invalid { .. }), "{error}");
    assert_contains(&text, &["exceptions"]);
}

#[tokio::test]
async fn a_module_that_is_too_large() {
    let error = bounded("well_behaved", |options| options.module_bytes = 100).await;
    let size = guest("well_behaved").len();
    assert_eq!(error, LoadError::TooLarge { size, limit: 100 });
}

/// A clock on which every wait is over at once.
#[derive(Debug)]
struct Hasty;

impl Clock for Hasty {
    fn boot(&self) -> BootInstant {
        SystemClock.boot()
    }

    fn unix(&self) -> UnixMillis {
        SystemClock.unix()
    }

    fn sleep_until(&self, _: BootInstant) -> Sleep {
        Box::pin(std::future::ready(()))
    }
}

#[tokio::test]
async fn a_compilation_that_takes_too_long() {
    let options = EngineOptions::default();
    let limit = options.compile_timeout;
    let engine = Engine::new(options, Arc::new(Hasty)).expect("an engine");
    let error = engine.load(guest("well_behaved"), &Grants::all()).await;
    assert_eq!(
        error.expect_err("it takes too long"),
        LoadError::CompileTimeout { limit }
    );
}

#[test]
fn options_out_of_range_are_named() {
    type Change = fn(&mut EngineOptions);
    let cases: [(Change, &str); 3] = [
        (
            |options| options.compile_timeout = Duration::ZERO,
            "compile_timeout",
        ),
        (|options| options.compilations = 0, "compilations"),
        (|options| options.module_bytes = 0, "module_bytes"),
    ];
    for (change, name) in cases {
        let mut options = EngineOptions::default();
        change(&mut options);
        let error = Engine::new(options, Arc::new(SystemClock)).expect_err(name);
        assert_contains(&error.to_string(), &[name]);
    }
}
