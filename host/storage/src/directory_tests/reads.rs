//! Reading objects, modules and listings from a directory.

use bytes::Bytes;

use super::*;
use crate::{Composite, KeyKind, ModuleDigest, key_kind};

#[tokio::test]
async fn a_module_is_written_once_and_mended() {
    let objects = Objects::new([]);
    let bytes = Bytes::from_static(b"module");
    let put = async || {
        let put = objects.store.put_module(bytes.clone()).await;
        put.expect("it is stored")
    };
    let digest = put().await.digest;
    assert!(!put().await.written);
    let other = ModuleDigest::of(b"other");
    for (digest, there) in [(&digest, true), (&other, false)] {
        let found = objects.store.has_module(digest).await.expect("a look");
        assert_eq!(found, there);
    }
    let folder = objects.root().join("aedile/modules");
    assert_eq!(entries(&folder), [digest.to_string()]);
    fs::write(folder.join(digest.to_string()), b"edited").expect("written");
    let error = objects.store.module(&digest, 6).await.expect_err("damaged");
    assert!(error.to_string().contains("its digest is"), "{error}");
    assert!(put().await.written);
    let read = objects.store.module(&digest, 6).await.expect("whole again");
    assert_eq!(read, bytes);
}

#[tokio::test]
async fn a_file_systems_own_directory_is_not_listed() {
    let objects = Objects::new([1]);
    write(&objects.root().join("lost+found/#123"), b"x");
    write(&objects.root().join("a/lost+found/b"), b"x");
    let listed = objects.store.list("", None, 10).await.expect("list");
    let keys: Vec<_> = listed.iter().map(|stored| &*stored.key).collect();
    assert_eq!(keys, [&*object_key(1), "a/lost+found/b"]);
}

#[tokio::test]
async fn objects_are_looked_up_and_read() {
    let objects = Objects::new([1]);
    write(&objects.path(9), b"0123456789");
    let stored = objects
        .store
        .head(9)
        .await
        .expect("head")
        .expect("it is there");
    assert_eq!(
        (stored.key, stored.id, stored.size),
        (object_key(9), Some(9), 10)
    );
    let now = clock().unix().0;
    assert!(
        (now - stored.modified.0).abs() < 60_000,
        "{} {now}",
        stored.modified
    );
    let read =
        async |id, offset, length| objects.store.read(id, offset, length).await.expect("read");
    assert_eq!(read(9, 3, 4).await.as_deref(), Some(&b"3456"[..]));
    assert_eq!(read(9, 8, u32::MAX).await.as_deref(), Some(&b"89"[..]));
    assert_eq!(read(9, 10, 5).await.as_deref(), Some(&b""[..]));
    assert_eq!(read(9, u64::MAX, 5).await.as_deref(), Some(&b""[..]));
    assert_eq!(read(7, 0, 5).await, None);
    let many = objects.store.head_many(&[9, 7, 1], 4).await;
    let there: Vec<_> = many
        .into_iter()
        .map(|(id, found)| (id, found.expect("head").is_some()))
        .collect();
    assert_eq!(there, [(9, true), (7, false), (1, true)]);
}

#[tokio::test]
async fn pipe_instead_of_an_object_does_not_block() {
    let objects = Objects::new([]);
    fs::create_dir_all(objects.path(1).parent().expect("a parent")).expect("directories");
    nix::unistd::mkfifo(&objects.path(1), nix::sys::stat::Mode::S_IRWXU).expect("a pipe");
    assert_eq!(objects.store.read(1, 0, 5).await.expect("read"), None);
    assert_eq!(
        objects.store.links(1).await.expect("links"),
        Composite::Absent
    );
}

#[tokio::test]
async fn keys_are_listed_in_byte_order_in_pages() {
    let objects = Objects::new(0..300);
    let mut expected: Vec<String> = (0..300).map(object_key).collect();
    // A slash sorts between a full stop and a digit.
    for key in [
        "00000000.x",
        "000000000",
        "00000000/DEFAULT.x",
        "aedile/modules/ff",
        "z",
    ] {
        write(&objects.root().join(key), b"x");
        expected.push(key.to_owned());
    }
    expected.sort_unstable();
    for page in [1, 7, 304, 305, 306] {
        let mut found: Vec<String> = Vec::new();
        loop {
            let after = found.last().map(String::as_str);
            let listed = objects.store.list("", after, page).await.expect("list");
            let last = listed.len() < page;
            found.extend(listed.into_iter().map(|stored| stored.key));
            if last {
                break;
            }
        }
        assert_eq!(found, expected, "in pages of {page}");
    }
    for prefix in [
        "0",
        "00000000",
        "00000000/",
        "00000000/DEF",
        "aedile/modules/",
        "q",
        "../",
    ] {
        let listed = objects.store.list(prefix, None, 1_000).await.expect("list");
        let keys: Vec<&str> = listed.iter().map(|stored| stored.key.as_str()).collect();
        let wanted: Vec<&str> = expected
            .iter()
            .map(String::as_str)
            .filter(|key| key.starts_with(prefix))
            .collect();
        assert_eq!(keys, wanted, "{prefix}");
    }
    // Start after a missing key, as when the previous page's last key has been deleted.
    let after = "10000000/DEFAULT/0";
    let listed = objects
        .store
        .list("", Some(after), 1_000)
        .await
        .expect("list");
    let wanted = expected.iter().filter(|key| key.as_str() > after).count();
    assert_eq!(listed.len(), wanted);
    for stored in listed {
        assert_eq!(
            stored.id.is_some(),
            matches!(key_kind(&stored.key), KeyKind::Data(_))
        );
    }
}

#[tokio::test]
async fn what_goes_while_it_is_listed_is_left_out() {
    let objects = Objects::new(0..40);
    let first = objects.store.list("", None, 10).await.expect("list");
    let all: Vec<u64> = (0..40).collect();
    let kept: Vec<u64> = first.iter().filter_map(|stored| stored.id).collect();
    let gone: Vec<u64> = all.into_iter().filter(|id| !kept.contains(id)).collect();
    objects.delete(&gone).await;
    let after = first.last().map(|stored| stored.key.clone());
    let rest = objects
        .store
        .list("", after.as_deref(), 100)
        .await
        .expect("list");
    assert_eq!(rest, []);
}

#[tokio::test]
async fn picomqs_own_composites_are_read() {
    // As PicoMQ 0.1.0 wrote it: three links, 36 bytes of index each.
    let mut bytes = vec![0x52, 0, 0, 0, 3];
    for (ordinal, id) in [17_u64, 18, 19].into_iter().enumerate() {
        bytes.extend_from_slice(&id.to_be_bytes());
        bytes.extend_from_slice(&u32::try_from(ordinal).expect("small").to_be_bytes());
        bytes.extend_from_slice(&(-2_i16).to_be_bytes());
    }
    bytes.extend_from_slice(&[1; 108]);
    bytes.extend_from_slice(&47_u64.to_be_bytes());
    bytes.extend_from_slice(&108_u32.to_be_bytes());
    bytes.extend_from_slice(&[0; 28]);
    bytes.extend_from_slice(&0x88E2_41B7_85F4_CFF8_u64.to_be_bytes());
    assert_eq!(bytes.len(), 203);
    let objects = Objects::new([1]);
    write(&objects.path(20), &bytes);
    write(&objects.path(21), &bytes[1..]);
    write(&objects.path(22), b"");
    write(&objects.path(23), &bytes[..100]);
    let links = objects.store.links_many(&[20, 1, 21, 22, 99, 23], 2).await;
    let links: Vec<_> = links
        .into_iter()
        .map(|(_, links)| links.expect("links"))
        .collect();
    assert_eq!(links[0], Composite::Links(vec![17, 18, 19]));
    assert_eq!(links[1], Composite::Plain);
    assert!(
        matches!(links[2], Composite::Unreadable(_)),
        "{:?}",
        links[2]
    );
    assert_eq!(links[3..5], [Composite::Plain, Composite::Absent]);
    let Composite::Unreadable(cut) = &links[5] else {
        panic!("its end is lost: {:?}", links[5]);
    };
    assert!(
        cut.contains("3 links") && cut.contains("100 bytes"),
        "{cut}"
    );
}

#[tokio::test]
async fn a_listing_that_goes_on_reads_a_directory_once() {
    let objects = Objects::new([]);
    for key in ["a", "b", "c", "d"] {
        write(&objects.root().join(key), b"x");
    }
    let keys = async |after, limit| {
        let found = objects.store.list("", after, limit).await.expect("a list");
        found
            .into_iter()
            .map(|stored| stored.key)
            .collect::<Vec<_>>()
    };
    assert_eq!(keys(None, 2).await, ["a", "b"]);
    write(&objects.root().join("ba"), b"x");
    assert_eq!(keys(Some("b"), 9).await, ["c", "d"]);
    assert_eq!(keys(Some("b"), 9).await, ["ba", "c", "d"]);
}
