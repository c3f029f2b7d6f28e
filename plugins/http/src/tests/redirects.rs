//! A redirect is followed only if it keeps the method.

use aedile_plugin::{Redirects, Request};

use super::*;
use crate::location::{describe, resolve};

/// A tick whose requests get these redirects, and then 200.
fn redirected(host: &mut Host, config: &Value, hops: &[(u16, &str)]) -> Result<Report, Failure> {
    let redirect = |&(status, to): &(u16, &str)| response(status, &[("location", to)]);
    host.external().responses = hops.iter().map(redirect).collect();
    host.pin();
    host.tick::<HttpJob>(&config.to_string())
}

#[test]
fn the_method_and_the_body_are_kept_or_the_redirect_is_the_answer() {
    for (method, followed) in [
        ("POST", &[307, 308][..]),
        ("PUT", &[301, 302, 307, 308]),
        ("PATCH", &[301, 302, 307, 308]),
        ("DELETE", &[301, 302, 307, 308]),
        ("OPTIONS", &[301, 302, 307, 308]),
    ] {
        for status in [301, 302, 303, 307, 308] {
            let is_followed = followed.contains(&status);
            let hops = [(308, "/moved"), (status, "/next")];
            let mut config = json!({"url": URL, "method": method, "body": "work"});
            let mut host = live_host();
            let result = redirected(&mut host, &config, &hops);
            assert_eq!(result.is_ok(), is_followed, "{method} {status}");
            let requests = &host.external().requests;
            assert_eq!(requests.len(), 2 + usize::from(is_followed));
            assert!((requests.iter()).all(|sent| sent.method == method && sent.body == b"work"));

            config["accepted-statuses"] = json!([status]);
            let result = redirected(&mut live_host(), &config, &hops);
            assert_eq!(result.is_ok(), !is_followed, "{method} {status}");
        }
    }
}

#[test]
fn the_host_follows_every_redirect_of_a_read() {
    for method in ["GET", "HEAD"] {
        let mut host = live_host();
        redirected(&mut host, &json!({"url": URL, "method": method}), &[]).expect("success");
        assert_eq!(host.external().http_options[0].redirects, Redirects::Follow);
    }
}

#[test]
fn a_redirected_post_is_not_sent_again() {
    for status in [301, 302, 303] {
        let (mut host, config) = (live_host(), json!({"url": URL, "body": "work"}));
        let failure = redirected(&mut host, &config, &[(status, "/login?next=s3cret")]);
        let text = failure.expect_err("a failure").to_string();
        assert!(text.contains("https://api.example.com/login"), "{text}");
        assert!(!text.contains("s3cret"), "{text}");
        redirected(&mut host, &config, &[]).expect_err("it is in doubt");
        assert_eq!(host.external().requests.len(), 1);
    }
}

#[test]
fn credentials_stay_with_their_origin() {
    let headers = json!({"authorization": "a", "Cookie": "b", "X-Try": "c"});
    let config = json!({"url": URL, "method": "PUT", "headers": headers});
    let hops = [
        "HTTPS://API.example.com:443/same",
        "//other.example.com/away",
        URL,
    ];
    let mut host = live_host();
    redirected(&mut host, &config, &hops.map(|to| (307, to))).expect("success");
    let requests = host.external().requests.iter();
    let counts = Vec::from_iter(requests.map(|sent| sent.headers.len()));
    assert_eq!(counts, [4, 4, 2, 2]);
}

#[test]
fn an_endless_or_invalid_redirect_fails_even_if_its_status_is_accepted() {
    let config = json!({"url": URL, "body": "work", "accepted-statuses": ["200-399"]});
    redirected(&mut live_host(), &config, &[(307, "/again"); 20]).expect("success");
    for hops in [&[(307, "/again"); 21][..], &[(308, "app://done")]] {
        let result = redirected(&mut live_host(), &config, hops);
        assert!(matches!(result, Err(Failure::Reject(_))), "{result:?}");
    }
}

#[test]
fn a_location_is_resolved_against_the_last_url() {
    let base = "https://a.example/b/c?d=/e#f";
    for (location, expected) in [
        ("", Some("https://a.example/b/c?d=/e")),
        ("?g=h:i", Some("https://a.example/b/c?g=h:i")),
        ("g#h", Some("https://a.example/b/g")),
        ("../g", Some("https://a.example/b/../g")),
        ("/g:h", Some("https://a.example/g:h")),
        ("//g.example:8", Some("https://g.example:8")),
        ("http://g.example/h", Some("http://g.example/h")),
        ("https://user:pass@g.example", None),
        ("https:g", None),
        ("///g.example", None),
        ("/\\g.example", None),
        ("/\t/g.example", None),
    ] {
        assert_eq!(resolve(base, location).as_deref(), expected, "{location}");
    }
    let from_root = resolve("https://a.example", "g");
    assert_eq!(from_root.as_deref(), Some("https://a.example/g"));
}

#[test]
fn a_message_has_only_the_plain_words_that_the_request_lacks() {
    let request = Request {
        method: "POST".to_owned(),
        url: "https://a.example/topic?key=query".to_owned(),
        headers: response(200, &[("X-Key", "Bearer header")]).headers,
        body: b"password".to_vec(),
        timeout_ms: 0,
    };
    for (path, shown) in [
        ("/v2/users/sign_in?state=word", "/v2/users/sign_in"),
        ("/topic/query/header/password", "/***/***/***/***"),
        ("/session/4f9c/abcdefghijklmnop", "/session/***/***"),
        ("/topic/", "/***/ (the same path with a final slash)"),
    ] {
        let text = describe(&request, &format!("https://b.example{path}"));
        assert_eq!(text, format!("https://b.example{shown}"));
    }
}
