//! Fuzzes storage URIs, metadata URLs and OCI module references. An accepted value must
//! keep its meaning when printed and parsed again, and no output may reveal a password.

use aedile_log::MetaUrl;
use aedile_storage::StorageUri;
use aedile_supply::OciReference;

const PASSWORD: &str = "hUnTeR2";

pub(crate) fn run(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else {
        return;
    };
    let storage = text.parse::<StorageUri>();
    if let Ok(uri) = &storage {
        let again = uri.to_string().parse::<StorageUri>();
        assert_eq!(again.as_ref().ok(), Some(uri), "printed as {uri}");
    }
    if let Ok(url) = text.parse::<MetaUrl>() {
        let again = url.expose().parse::<MetaUrl>();
        let again = again.map(|again| again.to_string());
        assert_eq!(again.ok(), Some(url.to_string()));
    }
    if let Ok(reference) = text.parse::<OciReference>() {
        let again = reference.to_string().parse::<OciReference>();
        assert_eq!(again.ok(), Some(reference));
    }
    keeps_its_password(text);
}

/// Checks that a URL's password is never printed. The input is split at `|`: the first part
/// is prepended to the password, and the second follows the `@`.
fn keeps_its_password(text: &str) {
    let (before, after) = text.split_once('|').unwrap_or(("", text));
    let rest = format!("ann:{before}{PASSWORD}@{after}");
    for text in [format!("postgres://{rest}"), format!("mysql://{rest}")] {
        hides(
            &text,
            text.parse::<MetaUrl>().map(|url| format!("{url} {url:?}")),
        );
    }
    let text = format!("-2@s3://{rest}");
    hides(&text, text.parse::<StorageUri>().map(|uri| uri.to_string()));
    // Text before a digest is a repository name, even if it looks like credentials.
    if !after.starts_with("sha") {
        let text = format!("oci://{rest}");
        hides(&text, text.parse::<OciReference>().map(|of| of.to_string()));
    }
}

fn hides<E: std::error::Error>(text: &str, parsed: Result<String, E>) {
    let reported = match parsed {
        Ok(shown) => shown,
        Err(error) => format!("{error} {error:?}"),
    };
    assert!(
        !reported.contains(PASSWORD),
        "of {text} it tells {reported}"
    );
}

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    super::texts(&[
        "-2@file://./objects",
        "-2@s3://bucket?region=eu-1&endpoint=http://127.0.0.1:9000/a/&pathStyle=true",
        "s3://a.b-c_d/?region=",
        "sqlite:./data/meta.db",
        "sqlite:///var/lib/meta.db",
        "postgres://u:p@h:5432/db?sslmode=disable&password=p",
        "postgresql://h/db?options=-c%20a=b@c",
        "mysql://u:p@h/db",
        "oci://ghcr.io/pico/kv-ttl:1",
        "oci://localhost:5000/a/b@sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
        "a?b|h:5432/db",
        "a/b|h/db?c=d",
        "a@b|h/db",
        "a%40|bucket?endpoint=http://x:y@z",
    ])
}
