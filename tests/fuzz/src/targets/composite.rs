//! Fuzzes composite link lists, reading them through a store as production code does.

use std::path::PathBuf;
use std::sync::Arc;

use aedile_clock::SystemClock;
use aedile_storage::{Composite, StorageUri, Store, StoreOptions, object_key};
use tempfile::TempDir;
use tokio::runtime::Runtime;

const OBJECT: u64 = 46;
const MAGIC: u64 = 0x88E2_41B7_85F4_CFF8;
const FOOTER: usize = 48;

struct Fixture {
    _directory: TempDir,
    path: PathBuf,
    store: Store,
    runtime: Runtime,
}

impl Fixture {
    fn new() -> Self {
        let directory = tempfile::tempdir().expect("a directory can be made");
        let uri = format!("file://{}", directory.path().display());
        let uri: StorageUri = uri.parse().expect("a directory's URI");
        let store = Store::open(&uri, StoreOptions::default(), Arc::new(SystemClock));
        let path = directory.path().join(object_key(OBJECT));
        std::fs::create_dir_all(path.parent().expect("a key has folders")).expect("folders");
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        Self {
            _directory: directory,
            path,
            store: store.expect("a store"),
            runtime: runtime.expect("a runtime"),
        }
    }
}

thread_local! {
    static FIXTURE: Fixture = Fixture::new();
}

/// A reference parser for the links of an object that ends with a composite footer.
fn links(object: &[u8]) -> Option<Vec<u64>> {
    let u64_at = |at: usize| Some(u64::from_be_bytes(*object.get(at..)?.first_chunk()?));
    let u32_at = |at: usize| Some(u32::from_be_bytes(*object.get(at..)?.first_chunk()?));
    let footer = object.len().checked_sub(FOOTER)?;
    let (position, index) = (u64_at(footer)?, u32_at(footer + 8)?);
    let count = u64::from(u32_at(1)?);
    let fits = position.checked_add(index.into()) == Some(footer as u64)
        && object[0] == 0x52
        && position == 5 + 14 * count;
    let places = (0..count as usize).map(|link| 5 + 14 * link);
    fits.then(|| places.map(u64_at).collect())?
}

pub(crate) fn run(input: &[u8]) {
    let found = FIXTURE.with(|fixture| {
        std::fs::write(&fixture.path, input).expect("a file can be written");
        fixture.runtime.block_on(fixture.store.links(OBJECT))
    });
    let found = found.expect("a file can be read");
    let composite = input.ends_with(&MAGIC.to_be_bytes());
    match (links(input).filter(|_| composite), found) {
        (Some(links), Composite::Links(found)) => assert_eq!(found, links),
        (None, Composite::Unreadable(why)) => assert!(!why.is_empty()),
        (None, Composite::Plain) => assert!(!composite, "a composite taken for a plain object"),
        (expected, found) => panic!("expected {expected:?}, found {found:?}"),
    }
}

fn composite(ids: &[u64], index: &[u8]) -> Vec<u8> {
    let mut object = vec![0x52];
    object.extend((ids.len() as u32).to_be_bytes());
    for id in ids {
        object.extend(id.to_be_bytes());
        object.extend([0, 0, 0, 1, 0xff, 0xfe]);
    }
    let position = object.len() as u64;
    object.extend(index);
    object.extend(position.to_be_bytes());
    object.extend((index.len() as u32).to_be_bytes());
    object.extend([0; 28]);
    object.extend(MAGIC.to_be_bytes());
    object
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let plain = [&[7; 60][..], &(MAGIC - 1).to_be_bytes()].concat();
    vec![
        composite(&[], &[]),
        composite(&[17], &[1; 36]),
        composite(&[17, 18, u64::MAX], &[]),
        composite(&[17, 18, 19], &[1; 36])[..70].to_vec(),
        MAGIC.to_be_bytes().to_vec(),
        plain,
    ]
}
