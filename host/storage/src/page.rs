//! Parses one page of an S3 listing.
//!
//! The client library treats keys as paths: an empty segment or control character fails the
//! whole page, and leading or trailing slashes are lost. Other applications can write such
//! keys, so this parser preserves them exactly.

use aedile_clock::UnixMillis;
use chrono::DateTime;
use quick_xml::events::Event;

use crate::Stored;
use crate::response::{expect_root, line};

/// A parsed `ListObjectsV2` response.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Page {
    pub(crate) objects: Vec<Stored>,
    /// Whether more keys follow.
    pub(crate) truncated: bool,
    /// The continuation token.
    pub(crate) token: Option<String>,
}

impl Page {
    /// Parses the response to a listing.
    ///
    /// # Errors
    /// Fails if the body is not a complete `ListBucketResult` document.
    pub(crate) fn read(body: &[u8]) -> Result<Self, String> {
        expect_root(body, "ListBucketResult")?;
        let mut page = Self::default();
        let mut key = None;
        let mut size = None;
        let mut modified = None;
        elements(body, |name, text| {
            match name {
                "Key" => key = Some(text.to_owned()),
                "Size" => size = text.parse().ok(),
                "LastModified" => modified = DateTime::parse_from_rfc3339(text).ok(),
                "Contents" => {
                    let entry = (key.take(), size.take(), modified.take());
                    let (Some(key), Some(size), Some(modified)) = entry else {
                        return Err("a listing entry has no valid key, size or timestamp");
                    };
                    let modified = UnixMillis(modified.timestamp_millis());
                    page.objects.push(Stored::new(key, size, modified));
                }
                "IsTruncated" => page.truncated = text == "true",
                "NextContinuationToken" if !text.is_empty() => page.token = Some(text.to_owned()),
                _ => {}
            }
            Ok(())
        })?;
        Ok(page)
    }
}

/// Calls `visit` at the end of each element below the root, with its name and, for a leaf,
/// its exact text. Fails if the document is incomplete.
pub(crate) fn elements(
    body: &[u8],
    mut visit: impl FnMut(&str, &str) -> Result<(), &'static str>,
) -> Result<(), String> {
    let body = String::from_utf8_lossy(body);
    let mut reader = quick_xml::Reader::from_str(&body);
    reader.config_mut().expand_empty_elements = true;
    let mut text = String::new();
    let mut depth = 0_usize;
    loop {
        let event = reader
            .read_event()
            .map_err(|error| line(&format!("cannot parse the response: {error}")))?;
        match event {
            Event::Start(_) => {
                depth += 1;
                text.clear();
            }
            Event::Text(part) => text.push_str(&part),
            Event::CData(part) => text.push_str(&part),
            Event::GeneralRef(name) => {
                // Data and module keys contain no entities, so an unknown one is harmless.
                text.push(character(&name).unwrap_or(char::REPLACEMENT_CHARACTER));
            }
            Event::End(_) if depth <= 1 => return Ok(()),
            Event::End(end) => {
                depth -= 1;
                visit(end.local_name().as_ref(), &text)?;
            }
            Event::Eof => return Err("the response is truncated".into()),
            _ => {}
        }
    }
}

/// Resolves an XML character reference. Accepts NUL, which XML forbids but services emit
/// when a key contains it.
fn character(name: &str) -> Option<char> {
    Some(match name {
        "amp" => '&',
        "lt" => '<',
        "gt" => '>',
        "quot" => '"',
        "apos" => '\'',
        _ => {
            let number = name.strip_prefix('#')?;
            let code = match number.strip_prefix('x') {
                Some(digits) => u32::from_str_radix(digits, 16),
                None => number.parse(),
            };
            char::from_u32(code.ok()?)?
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &str) -> String {
        format!(
            "<Contents>\n  <Key>{key}</Key><LastModified>2026-10-21T07:28:00.000Z</LastModified>\
             <ETag>&quot;1&quot;</ETag><Size>12</Size><Owner><ID>o</ID></Owner></Contents>\n"
        )
    }

    fn read(inner: &str) -> Result<Page, String> {
        let document = format!(
            "<?xml version=\"1.0\"?>\n<ListBucketResult xmlns=\"x\">{inner}</ListBucketResult>"
        );
        Page::read(document.as_bytes())
    }

    #[test]
    fn a_key_is_what_the_service_wrote() {
        for (written, key) in [
            ("e2000000/DEFAULT/46", "e2000000/DEFAULT/46"),
            ("/e2000000/DEFAULT/46", "/e2000000/DEFAULT/46"),
            ("e2000000/DEFAULT/46/", "e2000000/DEFAULT/46/"),
            ("logs//2026", "logs//2026"),
            ("../.", "../."),
            (" a  b ", " a  b "),
            ("a%2Fb+c", "a%2Fb+c"),
            ("&amp;lt;&lt;&gt;&quot;&apos;", "&lt;<>\"'"),
            ("<![CDATA[a<&amp;]]>", "a<&amp;"),
            ("&#x0;&#1;&#13;&#xA;\t\u{1}", "\0\u{1}\r\n\t\u{1}"),
            ("&#xe9;é&#x1F600;", "éé\u{1f600}"),
            ("&#55357;&odd;&#;", "\u{fffd}\u{fffd}\u{fffd}"),
            ("", ""),
        ] {
            let page = read(&entry(written)).expect("a page");
            let [found] = page.objects.as_slice() else {
                panic!("{written}: {page:?}");
            };
            assert_eq!(found.key, key);
            assert_eq!(found.id, (key == "e2000000/DEFAULT/46").then_some(46));
            assert_eq!(found.size, 12);
            assert_eq!(found.modified, UnixMillis(1_792_567_680_000));
        }
    }

    #[test]
    fn page_reports_its_continuation() {
        let of = |inner: &str| {
            let page = read(inner).expect("a page");
            (page.objects.len(), page.truncated, page.token)
        };
        assert_eq!(of(""), (0, false, None));
        let more = "<IsTruncated>true</IsTruncated>";
        let token = "<NextContinuationToken>1/a+b= &amp;</NextContinuationToken>";
        assert_eq!(
            of(&format!("{more}{}{}{token}", entry("a"), entry("b"))),
            (2, true, Some("1/a+b= &".to_owned()))
        );
        assert_eq!(of(more), (0, true, None));
        let last = "<IsTruncated>false</IsTruncated><NextContinuationToken/>";
        assert_eq!(of(last), (0, false, None));
        assert_eq!(Page::read(b"<ListBucketResult/>"), Ok(Page::default()));
    }

    #[test]
    fn an_incomplete_page_is_rejected() {
        let whole = format!("<ListBucketResult>{}</ListBucketResult>", entry("a"));
        for end in 0..whole.len() {
            assert!(Page::read(&whole.as_bytes()[..end]).is_err(), "{end}");
        }
        for body in ["OK", "<html>login</html>", "<Error><Code>X</Code></Error>"] {
            assert!(Page::read(body.as_bytes()).is_err(), "{body}");
        }
        for (field, odd) in [
            ("<Key>a</Key>", ""),
            ("<Size>12</Size>", ""),
            ("12</Size>", "-1</Size>"),
            ("2026-10", "2026-13"),
        ] {
            // Fields must not carry over from the previous entry.
            let inner = entry("a") + &entry("a").replace(field, odd);
            assert!(read(&inner).is_err(), "{field}");
        }
    }

    proptest::proptest! {
        #[test]
        fn any_key_is_read_back(key: String) {
            let page = read(&entry(&quick_xml::escape::escape(key.as_str()))).expect("a page");
            assert_eq!(page.objects[0].key, key);
        }

        #[test]
        fn no_body_panics(body in "(<(ListBucketResult|Contents|Key|Size)/?>|</(ListBucketResult|Contents|Key|Size)>|&#?[a-z0-9]{0,4};|[a-z0-9<&]){0,24}") {
            let _ = read(&body);
            let _ = Page::read(body.as_bytes());
        }
    }
}
