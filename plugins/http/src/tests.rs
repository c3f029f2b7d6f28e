mod once;
mod redirects;

use std::time::Duration;

use aedile_plugin::testing::Host;
use aedile_plugin::{CallError, ErrorKind, Failure, Header, Report, Response};
use serde_json::{Value, json};

use crate::HttpJob;
use crate::status::{Accepted, Verdict, judge};

const URL: &str = "https://api.example.com/hooks/s3cret?token=s3cret";

fn response(status: u16, headers: &[(&str, &str)]) -> Response {
    let header = |&(name, value): &(&str, &str)| Header {
        name: name.to_owned(),
        value: value.to_owned(),
    };
    Response {
        status,
        headers: headers.iter().map(header).collect(),
        body: Vec::new(),
    }
}

fn live_host() -> Host {
    let mut host = Host::new("http.hook");
    host.current_run.id = "run-1".to_owned();
    host
}

fn tick(host: &mut Host, config: &Value, answer: Response) -> Result<Report, Failure> {
    host.external().responses = [answer].into();
    host.pin();
    host.tick::<HttpJob>(&config.to_string())
}

#[test]
fn the_request_has_the_run_id_and_the_configured_parts() {
    let mut host = live_host();
    let config = json!({"url": URL, "headers": {"X-Try": 3}, "body": {"a": 1}, "timeout": "5s"});
    let report = tick(&mut host, &config, response(204, &[])).expect("success");
    assert_eq!((report.done, report.more), (1, false));
    let request = &host.external().requests[0];
    assert_eq!((&*request.method, &*request.url), ("POST", URL));
    assert_eq!(
        (&*request.body, request.timeout_ms),
        (&b"{\"a\":1}"[..], 5000)
    );
    let expected = [
        ("X-Try", "3"),
        ("Idempotency-Key", "run-1"),
        ("Content-Type", "application/json"),
    ];
    assert_eq!(request.headers, response(200, &expected).headers);
}

#[test]
fn only_an_accepted_status_succeeds_and_no_result_quotes_the_path() {
    let listed = json!({"url": URL, "accepted-statuses": [404, "3XX", "200 - 201"]});
    for status in 200..600 {
        for (config, is_accepted) in [
            (&json!({"url": URL}), status < 300),
            (&listed, matches!(status, 200 | 201 | 300..400 | 404)),
        ] {
            let result = tick(&mut live_host(), config, response(status, &[]));
            assert_eq!(result.is_ok(), is_accepted, "{status}");
            assert!(!format!("{result:?}").contains("s3cret"));
        }
    }
}

#[test]
fn a_response_decides_whether_and_when_to_retry() {
    let now = Duration::from_secs(784_111_777);
    let [earlier, later] = [
        "Sun, 06 Nov 1994 08:48:37 GMT",
        "Sun, 06 Nov 1994 08:50:37 GMT",
    ];
    let after = |seconds| Verdict::RetryAfter(Duration::from_secs_f64(seconds));
    let header = "retry-after";
    for (status, headers, expected) in [
        (404, &[][..], Verdict::Reject),
        (429, &[], Verdict::Retry),
        (502, &[(header, "soon")], Verdict::Retry),
        (503, &[(header, "-1")], Verdict::Retry),
        (403, &[(header, " 120 ")], after(120.0)),
        (429, &[(header, "1.5"), (header, "1")], after(1.5)),
        (503, &[(header, earlier)], after(0.0)),
        (503, &[(header, later)], after(60.0)),
        (503, &[(header, later), ("date", later)], after(60.0)),
        (503, &[(header, later), ("date", earlier)], after(120.0)),
        (202, &[(header, "5")], Verdict::Success),
    ] {
        let verdict = judge(&response(status, headers), &Accepted::default(), now);
        assert_eq!(verdict, expected, "{status} {headers:?}");
    }
}

#[test]
fn no_run_sends_before_retry_after() {
    let mut host = live_host();
    let config = json!({"url": URL});
    let busy = response(429, &[("retry-after", "7200")]);
    let Err(Failure::Retry(retry)) = tick(&mut host, &config, busy) else {
        panic!("expected a retry");
    };
    assert!(retry.after_ms >= 7_200_000);

    host.current_run.id = "run-2".to_owned();
    host.advance(Duration::from_secs(7199));
    let early = tick(&mut host, &config, response(200, &[]));
    assert!(matches!(early, Err(Failure::Retry(_))), "{early:?}");
    assert_eq!(host.external().requests.len(), 1);

    let elsewhere = json!({"url": "https://other.example.com"});
    tick(&mut host, &elsewhere, response(200, &[])).expect("another origin");
    host.advance(Duration::from_secs(2));
    tick(&mut host, &config, response(200, &[])).expect("the pause is over");
}

#[test]
fn an_enormous_retry_after_does_not_overflow() {
    let (mut host, config) = (live_host(), json!({"url": URL}));
    let busy = response(503, &[("retry-after", &"9".repeat(400))]);
    for _ in 0..2 {
        let result = tick(&mut host, &config, busy.clone());
        assert!(matches!(result, Err(Failure::Retry(_))), "{result:?}");
    }
    assert_eq!(host.external().requests.len(), 1);
}

#[test]
fn only_a_timeout_names_its_key() {
    for kind in [ErrorKind::Timeout, ErrorKind::Unavailable] {
        let mut host = live_host();
        let error = CallError::new(kind, "no response");
        host.external().errors.push_back(error);
        let result = tick(&mut host, &json!({"url": URL}), response(200, &[]));
        let Err(Failure::Retry(retry)) = result else {
            panic!("{result:?}");
        };
        assert_eq!(
            retry.reason.contains("`timeout`"),
            kind == ErrorKind::Timeout
        );
    }
}

#[test]
fn a_dry_run_refuses_a_timeout_that_the_wall_limit_would_cut_short() {
    let config = json!({"url": URL, "timeout": "1h"});
    let result = tick(&mut Host::new("http.hook"), &config, response(200, &[]));
    assert!(matches!(result, Err(Failure::Reject(_))), "{result:?}");
}

#[test]
fn mistakes_in_the_configuration_name_their_key_but_no_secret() {
    for (key, value) in [
        ("url", json!("example.com/s3cret")),
        ("url", json!("ftp://example.com/s3cret")),
        ("url", json!("https://user:s3cret@example.com")),
        ("method", json!("TRACE")),
        ("body", json!("s3cret")),
        ("headers", json!({"idempotency-key": "s3cret"})),
        ("timeout", json!("0s")),
        ("timeout", json!("30")),
        ("accepted-statuses", json!([])),
        ("accepted-statuses", json!([20])),
        ("accepted-statuses", json!(["299-200"])),
        ("accepted-statuses", json!(["xx"])),
    ] {
        let mut config = json!({"url": URL, "method": "get"});
        config[key] = value;
        let error = Host::validate::<HttpJob>(&config.to_string()).expect_err(key);
        assert!(error.contains(&format!("`{key}`")), "{error}");
        assert!(!error.contains("s3cret"), "{error}");
    }
}

fn with_body(status: u16, body: impl Into<Vec<u8>>) -> Response {
    Response {
        body: body.into(),
        ..response(status, &[])
    }
}

#[test]
fn expect_text_fails_an_accepted_response_without_it() {
    let config = json!({"url": URL, "expect-text": "\"ok\": true"});
    let result = |status, body| tick(&mut live_host(), &config, with_body(status, body));
    assert!(result(200, "{\"ok\": true}").is_ok());
    for body in ["<title>Sign in</title>", ""] {
        assert!(matches!(result(200, body), Err(Failure::Reject(_))));
    }
    assert!(matches!(result(503, ""), Err(Failure::Retry(_))));
    assert!(result(404, "{\"ok\": true}").is_err());

    let dry_run = |body| tick(&mut Host::new("http.hook"), &config, with_body(200, body));
    assert!(dry_run("").is_ok());
    assert!(dry_run("a scripted login page").is_err());
    for mut config in [
        json!({"expect-text": " "}),
        json!({"expect-text": "a", "method": "head"}),
    ] {
        config["url"] = URL.into();
        let error = Host::validate::<HttpJob>(&config.to_string()).expect_err("a mistake");
        assert!(error.contains("`expect-text`"), "{error}");
    }
}

#[test]
fn show_response_adds_one_short_line_without_the_requests_credentials() {
    let long = "s3cret-".repeat(200);
    let mut config = json!({
        "url": "https://api.example.com/products/s3cret-path?key=s3cret-query",
        "headers": {"Authorization": "Bearer s3cret-header", "X-Key": long},
        "body": {"password": "s3cret-body"},
        "expect-text": "done",
    });
    let body = format!(
        "no index\r\n\u{1b}products: s3cret-path s3cret-query s3cret-header s3cret-body {long} end"
    );
    for shows in [false, true] {
        config["show-response"] = shows.into();
        for status in [200, 404, 503] {
            let failure = tick(&mut live_host(), &config, with_body(status, &*body));
            let text = failure.expect_err("a failure").to_string();
            assert_eq!(text.contains("no index products"), shows, "{text}");
            assert!(!text.contains("s3cret") && text.len() < 550, "{text}");
        }
    }
    let report = tick(&mut live_host(), &config, with_body(200, *b"done \xff"));
    assert!(!report.expect("a success").summary.contains("done"));
}
