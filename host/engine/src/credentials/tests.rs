use serde_json::json;

use super::*;

#[test]
fn credentials_in_text_are_masked() {
    for (text, shown) in [
        (
            "https://hooks.example/T01/B02/x",
            "https://hooks.example/***",
        ),
        ("http://h:1?key=a b", "http://h:1?***"),
        ("https://ann:p@ss@h/", "https://ann:***@h/"),
        ("https://t0ken@h", "https://***@h"),
        (
            "postgres://u:pw@db/app?password=x",
            "postgres://u:***@db/app?***",
        ),
        (
            "SELECT get('https://h/p?k=1'), 'é'",
            "SELECT get('https://h/***'), 'é'",
        ),
        (
            r#"'{"Authorization": "Bearer abcdefgh"}'"#,
            r#"'{"Authorization": "Bearer ***"}'"#,
        ),
        ("'Basic YWxhZGRpbjpvcGVu+/c2VzYW1l=='", "'Basic ***'"),
        ("build('apikey', 'k-12345-abc')", "build('apikey', '***')"),
        ("f(api_key := 'k-12345-abc')", "f(api_key := '***')"),
        ("a=1&token=k-12345-abc&b=2", "a=1&token=***&b=2"),
        (
            "dblink('host=db password=se!cret user=u')",
            "dblink('host=db password=*** user=u')",
        ),
        (
            "ALTER ROLE r PASSWORD 'two words'",
            "ALTER ROLE r PASSWORD '***'",
        ),
        (
            "ALTER USER u IDENTIFIED BY 'x'",
            "ALTER USER u IDENTIFIED BY '***'",
        ),
        ("|| 'eyJhbGciOiJIUzI1NiJ9.e30.sig'", "|| '***'"),
        (
            r#"{"auth": {"user": "ann"}, "n": 1}"#,
            r#"{"auth":{"user":"***"},"n":1}"#,
        ),
    ] {
        assert_eq!(masked_text(text), shown);
    }
}

#[test]
fn ordinary_text_stays() {
    for text in [
        "https://example.com/",
        "s3://bucket/prefix",
        "DELETE FROM password_reset_tokens WHERE kind IN ('token', 'session')",
        "UPDATE users SET password=NULL, token = other_token_v2 WHERE token = 'expired'",
        "DELETE FROM t WHERE token_created_at = '2024-01-01T10:00' AND plan = 'basic'",
        "SELECT 'Bearer ' || current_setting('app.key') FROM t ORDER BY 'x'",
        r#"{"day":  "2027-01-01"}"#,
    ] {
        assert_eq!(masked_text(text), text);
        assert!(tokens(&json!({ "statements": text })).is_empty(), "{text}");
    }
}

#[test]
fn a_report_is_masked_wherever_it_has_a_configuration() {
    let report = |url, header, key| {
        json!({
            "url": "https://h/not-a-setting",
            "records": [{"config": {
                "url": url,
                "headers": {"X-Team": header, "Accept": "text/plain"},
                "targets": [{"api_key": key, "max-tokens": 5}],
            }}],
            "changes": [{"key": "config.headers.X-Team", "before": null, "after": header}],
            "request": {"input": url},
        })
    };
    let mut shown = report("https://h/ping", "ops", "swordfish");
    mask_report(&mut shown);
    assert_eq!(shown, report("https://h/***", "***", "***"));
}

#[test]
fn only_what_is_no_ordinary_word_is_a_token() {
    let config = json!({
        "url": "https://h/api/v2/refresh-2027-views/xq7Hc2Zk41Lm99",
        "headers": {"X-Env": "production-eu-1"},
        "secret": "name-of-a-secret",
        "statements": ["SELECT 'Bearer made-up-1'"],
    });
    assert_eq!(
        Vec::from_iter(tokens(&config)),
        ["made-up-1", "xq7Hc2Zk41Lm99"]
    );
    let keys = keys_with_tokens(config.as_object().unwrap());
    assert!(keys.eq(["statements", "url"]));
    assert_eq!(conceal("near made-up-1", &config), "near ***");
}

#[test]
fn a_mask_that_is_copied_back_is_recognised() {
    let copied = |old: Value, new: Value| {
        key_with_copied_mask(old.as_object().unwrap(), new.as_object().unwrap()).map(str::to_owned)
    };
    for old in [
        json!({"a": "https://h/hook"}),
        json!({"a": ["SELECT 1", "SELECT 'Bearer made-up-1'"]}),
        json!({"a": {"headers": {"X-Team": "ops"}}}),
    ] {
        let mut shown = old.clone();
        mask("", &mut shown);
        assert_eq!(copied(old.clone(), shown.clone()).as_deref(), Some("a"));
        assert_eq!(copied(old.clone(), old), None);
        assert_eq!(copied(shown.clone(), shown.clone()), None);
        assert_eq!(copied(json!({}), shown), None);
    }
}
