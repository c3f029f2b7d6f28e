use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};

use super::*;

const TOKEN: &str = "Zq7vK2mXw9Lp4Rt8Yb3Nc6Hd";

fn masked(secret: &str, text: &str) -> String {
    let mut mask = Mask::default();
    mask.add(secret);
    let mut text = text.to_owned();
    mask.apply(&mut text);
    text
}

fn percent_encoded(text: &str) -> String {
    text.bytes()
        .map(|byte| format!("%{byte:02X}"))
        .collect::<Vec<_>>()
        .concat()
}

#[test]
fn a_secret_is_masked_in_every_common_spelling() {
    let json = |text: &str| serde_json::json!(text).to_string();
    let unquoted = |text: String| text[1..text.len() - 1].to_owned();
    for secret in [TOKEN, "hunter2", "p\"w\\n%41 +/&<ä🔑", "a~~~???>>>\r\nb\tc"] {
        let utf16 = secret.encode_utf16().map(|unit| format!("\\u{unit:04x}"));
        let numeric = secret.chars().map(|c| format!("&#{};", u32::from(c)));
        for spelling in [
            secret.to_owned(),
            secret.to_ascii_uppercase(),
            unquoted(json(secret)),
            unquoted(json(&unquoted(json(secret)))),
            Vec::from_iter(utf16).concat(),
            Vec::from_iter(numeric).concat(),
            secret.escape_default().to_string(),
            secret.as_bytes().escape_ascii().to_string(),
            secret.replace('&', "&amp;").replace('<', "&lt;"),
            percent_encoded(secret).replace("%20", "+"),
            percent_encoded(&percent_encoded(secret)),
            hex::encode_upper(secret),
            STANDARD_NO_PAD.encode(secret),
            URL_SAFE_NO_PAD.encode(secret),
        ] {
            let text = format!("({spelling}) and [{spelling}]");
            assert_eq!(masked(secret, &text), "(***) and [***]", "{spelling}");
        }
    }
}

#[test]
fn a_password_is_masked_in_a_basic_login_of_any_length() {
    for (user, expected) in [("a", "YTp***="), ("ab", "YWI6***"), ("abc", "YWJjOl***==")] {
        let login = STANDARD.encode(format!("{user}:{TOKEN}"));
        assert_eq!(masked(TOKEN, &login), expected);
    }
}

#[test]
fn a_secret_is_masked_in_latin_1() {
    let base64 = STANDARD.encode(b"p\xe4ssword1");
    for spelling in [r"p\xe4ssword1", "p%E4ssword1", &base64] {
        assert_eq!(masked("pässword1", spelling), "***");
    }
}

#[test]
fn the_parts_of_a_structured_secret_are_masked() {
    let secret = format!("{{\"password\": \"hunter2\",\n\"key\": \"{TOKEN}\\n{TOKEN}\"}}");
    assert_eq!(masked(&secret, "bad password hunter2"), "bad password ***");
    assert_eq!(masked(&secret, &format!("{TOKEN}\n{TOKEN}")), "***");
    assert_eq!(masked(&secret, &TOKEN[3..15]), "***");
}

#[test]
fn the_end_of_a_line_reveals_no_part_of_a_secret() {
    for spelling in [TOKEN.to_owned(), percent_encoded(TOKEN)] {
        for inside in 1..spelling.len() {
            let filler = ".".repeat(LINE_BYTES - inside);
            let text = masked(TOKEN, &format!("{filler}{spelling}"));
            assert_eq!(text.strip_prefix(&filler), Some("***…"));
        }
    }
    assert_eq!(masked(TOKEN, &TOKEN.repeat(1000)), "***…");
}

#[test]
fn other_text_is_unchanged() {
    let broken = r"straße 100% %zz \ \u12 \ud83d \u{110000} &#; &#x &amp \x";
    for end in (0..=broken.len()).filter(|&end| broken.is_char_boundary(end)) {
        for secret in [TOKEN, ""] {
            assert_eq!(masked(secret, &broken[..end]), &broken[..end]);
        }
    }
}

#[test]
fn a_secret_that_is_wrapped_is_masked_on_both_lines() {
    const KEY: &str = "zq7wx9Kp2Lm4Rt8v";
    let mut mask = Mask::default();
    mask.add(KEY);
    for at in 4..=KEY.len() - 4 {
        let mut lines = [
            format!("key={}", &KEY[..at]),
            format!("{}, next", &KEY[at..]),
        ];
        lines.iter_mut().for_each(|line| mask.apply(line));
        assert_eq!(lines, ["key=***", "***, next"]);
    }
}
