//! Tests of the checks that need no network.

use aedile_engine::wit::{ErrorKind, Request};
use aedile_state::{Command, NodeId, State};
use reqwest::StatusCode;
use reqwest::header::AUTHORIZATION;

use super::protected::Protected;
use super::redirect::{LastRedirect, Redirect};
use super::request::Chooser;
use super::secret::Secrets;
use super::{CheckedRequest, HttpAccess, Outbound};

fn post(url: &str) -> CheckedRequest {
    let request = Request {
        method: "POST".to_owned(),
        url: url.to_owned(),
        headers: Vec::new(),
        body: b"{}".to_vec(),
        timeout_ms: 1,
    };
    CheckedRequest::new(request).unwrap()
}

#[test]
fn origins_are_compared_after_normalisation() {
    let mut access = HttpAccess::default();
    access.allow("a=HTTPS://Hooks.Example.:443/").unwrap();
    let outbound = Outbound::new(&access, None, &State::new());
    let unlisted = Some(ErrorKind::UnlistedOrigin);
    for (plugin, url, expected) in [
        ("a", "https://hooks.example", None),
        ("a", "https://HOOKS.example.:443/x?y#z", None),
        ("b", "https://hooks.example", unlisted),
        ("a", "http://hooks.example:443", unlisted),
        ("a", "https://hooks.example:444", unlisted),
        ("a", "https://sub.hooks.example", unlisted),
        ("a", "https://hooks.example.other.example", unlisted),
        ("a", "https://hooks.example@other.example", unlisted),
        ("a", "https://other.example\\@hooks.example", unlisted),
        (
            "a",
            "https://u:p@hooks.example",
            Some(ErrorKind::InvalidArgument),
        ),
    ] {
        let error = outbound.check(plugin, &post(url), true).err();
        assert_eq!(error.map(|error| error.kind), expected, "{url}");
    }
}

#[test]
fn invalid_entries_are_refused_without_being_quoted() {
    let mut access = HttpAccess::default();
    access.allow("a=https://listed.example").unwrap();
    for entry in [
        "https://h.example/?token=hunter2",
        "a=h.example",
        "a=ftp://h.example",
        "a=https://*.example",
        "a=https://h.example/hunter2",
        "a=https://u:hunter2@h.example",
        "a=https://h.example Authorization=hunter2",
        "a=https://h.example Host=env:A",
        "a=https://h.example Key=env:A key=env:B",
        "a=https://LISTED.example:443",
    ] {
        let error = access.allow(entry).expect_err(entry).to_string();
        assert!(
            error.contains("entry 2") && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn protected_listeners_are_recognised_under_other_spellings() {
    let mut state = State::new();
    let register = Command::RegisterNode {
        node: NodeId(1),
        node_epoch: 1,
        http_address: "Node.example:4437".to_owned(),
        slots: 1,
    };
    state.apply(&register).unwrap();
    let api = "https://pico.example".parse().ok();
    let protected = Protected::new(api.as_ref(), "0.0.0.0:7460".parse().ok(), &state);
    for (url, refused) in [
        ("http://PICO.example.:443", true),
        ("https://node.example:4437", true),
        ("http://localhost:7460", true),
        ("http://a.localhost.:7460", true),
        ("http://2130706433:7460", true),
        ("http://0x7f.2:7460", true),
        ("http://[::1]:7460", true),
        ("http://[::ffff:127.0.0.1]:7460", true),
        ("http://localhost:7461", false),
        ("https://hooks.example", false),
    ] {
        assert_eq!(
            protected.check_name(&post(url).origin).is_err(),
            refused,
            "{url}"
        );
    }
    let alias = post("http://alias.example:7460").origin;
    protected.check_name(&alias).unwrap();
    let resolved = ["127.0.0.1:7460".parse().unwrap()];
    protected.check_addresses(&alias, &resolved).unwrap_err();
}

#[test]
fn a_redirect_cannot_drop_tls_or_leave_http() {
    for location in ["http://h.example/", "ftp://h.example/", "https://"] {
        let error = post("https://h.example").redirect(StatusCode::FOUND, location);
        assert_eq!(error.unwrap_err().kind, ErrorKind::Denied, "{location}");
    }
}

#[test]
fn a_library_that_follows_a_redirect_to_another_origin_is_not_authenticated() {
    let (last, secrets) = (LastRedirect::default(), Secrets::default());
    let (request, location) = (post("https://a.example"), "https://b.example/%78");
    last.set(Redirect::new(request, StatusCode::FOUND, location, &secrets).unwrap());
    // The hop in another spelling, its retry, and two requests of the plugin's own.
    for (url, chooser) in [
        ("https://b.example/x", Chooser::OtherOrigin),
        ("https://b.example/x", Chooser::OtherOrigin),
        ("https://b.example/y", Chooser::Plugin),
        ("https://b.example/x", Chooser::Plugin),
    ] {
        let mut request = post(url);
        last.resume(&mut request);
        assert_eq!(request.chooser, chooser, "{url}");
    }
}

#[test]
fn a_redirect_within_a_secret_url_is_hidden_but_can_be_followed() {
    const URL: &str = "https://h.example/lowercasekey/hook";
    let secrets = Secrets {
        url: URL.parse().ok(),
        ..Secrets::default()
    };
    for (location, shown) in [
        ("/lowercasekey/hook/", "/***"),
        ("next", "/***"),
        ("https:next", "/***"),
        ("?page=2", "/***"),
        ("/done", "/done"),
    ] {
        let status = StatusCode::TEMPORARY_REDIRECT;
        let redirect = Redirect::new(post(URL), status, location, &secrets).unwrap();
        assert_eq!(redirect.shown.path(), shown, "{location}");
        let (last, mut request) = (LastRedirect::default(), post(redirect.shown.as_str()));
        last.set(redirect);
        last.resume(&mut request);
        assert_eq!(request.url, post(URL).url.join(location).unwrap());
    }
}

#[test]
fn escaped_secrets_are_masked() {
    let header = (AUTHORIZATION, "Bearer a/B+c=".parse().unwrap());
    let secrets = Secrets {
        headers: [header].into_iter().collect(),
        ..Secrets::default()
    };
    for echo in [
        "Bearer a/B+c=",
        "a/b+c=",
        "Bearer+a%2FB%2bc%3D",
        r"a\/B\u002Bc\u003d",
        "a&#x2F;B&#43;c=",
        "QmVhcmVyIGEvQitjPQ",
        "612f422b633d",
    ] {
        let masked = format!("Bearer: <{}>", "*".repeat(echo.len()));
        assert_eq!(secrets.mask_text(format!("Bearer: <{echo}>")), masked);
    }
}

#[test]
fn short_value_is_reported_and_left_in_the_response() {
    let secrets = Secrets {
        headers: [(AUTHORIZATION, "1".parse().unwrap())]
            .into_iter()
            .collect(),
        ..Secrets::default()
    };
    assert_eq!(secrets.mask_text(r#"{"count":1201}"#), r#"{"count":1201}"#);
    assert!(secrets.warning().unwrap().contains("authorization"));
}

#[test]
fn secret_url_is_masked_and_outlasts_an_invalid_value() {
    const URL: &str = "https://hooks.example/services/T0/Zx81kQ02ab";
    let file = tempfile::NamedTempFile::new().unwrap();
    let mut access = HttpAccess::default();
    access
        .allow(&format!(
            "a=https://hooks.example @url=file:{}",
            file.path().display()
        ))
        .unwrap();
    let rule = access.policy().rules.remove(0);
    let read = |value: &str| {
        std::fs::write(&file, value).unwrap();
        Secrets::read(&rule.secrets, &rule.origin)
    };
    let foreign = "https://other.example/Zx81kQ02ab";
    assert!(read(foreign).is_err_and(|reason| !reason.contains("Zx81")));
    for value in [URL, "", foreign] {
        let secrets = read(value).unwrap();
        assert_eq!(secrets.url.as_ref().unwrap().as_str(), URL);
        assert_eq!(
            secrets.mask_text("services: no Zx81kQ02ab"),
            "services: no **********"
        );
    }
}

#[tokio::test]
async fn only_its_own_secret_headers_are_masked_in_a_plugins_text() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "Zx81kQ02ab").unwrap();
    let mut access = HttpAccess::default();
    let entry = format!("a.*=https://h.example X-Key=file:{}", file.path().display());
    access.allow(&entry).unwrap();
    let clock: aedile_clock::SharedClock = std::sync::Arc::new(aedile_clock::SystemClock);
    let own = access.secrets_of("a.one", &clock).await;
    assert!(matches!(&own[..], [value] if value.0 == "Zx81kQ02ab"));
    assert_eq!(access.secrets_of("b", &clock).await, []);
}
