//! The formats for people, against their receivers' documented limits.

use aedile_plugin::{Condition, Request};
use serde_json::{Value, json};

use super::{Cluster, text};

const FORMATS: [&str; 4] = ["slack", "discord", "teams", "text"];

/// What the receiver would show. Fails if it would refuse the request.
fn shown(format: &str, request: &Request) -> String {
    if format == "text" {
        assert!(request.body.len() <= 4096);
        return String::from_utf8(request.body.clone()).expect("text");
    }
    assert_eq!(request.headers[0].value, "application/json");
    let body: Value = serde_json::from_slice(&request.body).expect("JSON");
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let lines: Vec<_> = match format {
        "slack" => {
            assert!(text(&body["text"]).len() <= 4000);
            let sections = list(&body["blocks"]).into_iter().map(|block| {
                assert_eq!(block["text"]["type"], "plain_text");
                assert!((1..=3000).contains(&text(&block["text"]["text"]).len()));
                text(&block["text"]["text"]).to_owned()
            });
            sections.collect()
        }
        "discord" => {
            assert_eq!(body["allowed_mentions"], json!({"parse": []}));
            assert!(text(&body["content"]).encode_utf16().count() <= 2000);
            vec![text(&body["content"]).to_owned()]
        }
        _ => {
            // Teams measures UTF-16.
            assert!(2 * body.to_string().encode_utf16().count() <= 28_000);
            let blocks = list(&body["attachments"][0]["content"]["body"]).into_iter();
            let runs = blocks.flat_map(|block| list(&block["inlines"]));
            runs.map(|run| text(&run["text"]).to_owned()).collect()
        }
    };
    lines.join("\n")
}

fn run(cluster: &mut Cluster, format: &str) -> Vec<String> {
    assert!((0..20).any(|_| !cluster.tick().expect("a success").more));
    let requests = cluster.host.external().requests.drain(..);
    requests.map(|request| shown(format, &request)).collect()
}

#[test]
fn every_job_is_named_once_within_the_receivers_limits() {
    let sizes = [(1, 63), (7, 63), (100, 2), (140, 3), (100, 63), (400, 20)];
    for format in FORMATS {
        for filler in ["&", "€", "\"", "@", "_", "😀"] {
            for (count, digits) in sizes {
                let config = json!({"format": format, "title": filler.repeat(60)});
                let mut cluster = Cluster::new(config);
                let names: Vec<_> = (0..count).map(|n| format!("j{n:0digits$}")).collect();
                for condition in [Condition::Failing, Condition::Ok] {
                    for name in &names {
                        cluster.change(name, condition).reason = filler.repeat(400);
                    }
                    let all = run(&mut cluster, format).join("\n");
                    let miscounted = names.iter().find(|name| all.matches(*name).count() != 1);
                    assert_eq!(miscounted, None, "{format} {filler} {count}");
                }
            }
        }
    }
}

#[test]
fn a_jobs_text_cannot_mention_link_or_add_a_line() {
    let markup = [
        "<!channel>",
        "<@U1>",
        "<#C1>",
        "<at>",
        "@channel",
        "@everyone",
        "https://10.0.0.1",
        "www.a.example",
        "discord.gg/invite",
        "sql.a.example",
        "[a](//10.0.0.1)",
        "{{DATE(",
        "\u{202e}",
        "\u{2028}",
        "\u{1b}",
    ];
    for format in FORMATS {
        let mut cluster = Cluster::new(json!({"format": format}));
        let reason = markup.join("\r\n") + " &lt;b `aedile plugin run sql.a` a_b_c";
        cluster.change("sql.a", Condition::Failing).reason = reason;
        let shown = run(&mut cluster, format).remove(0);
        assert_eq!(markup.iter().find(|text| shown.contains(**text)), None);
        assert_eq!(shown.lines().count(), 2);
        assert!(shown.contains("aedile plugin run sql.a"));
        assert_eq!(shown.contains("&amp;lt;b"), format == "slack");
        assert_eq!(shown.contains(r"a\_b\_c"), format == "discord");
    }
}

#[test]
fn a_message_without_room_for_every_error_has_the_most_common_one_and_then_another() {
    for format in FORMATS {
        let mut cluster = Cluster::new(json!({"format": format}));
        for number in 0..100 {
            let cause = match number {
                0..5 => "timeout",
                _ => "deadlock",
            };
            let job = cluster.change(&format!("j{number:02}"), Condition::Failing);
            job.reason = format!("{cause:-<290}{number}");
        }
        let shown = run(&mut cluster, format).remove(0);
        let lines: Vec<_> = shown.lines().collect();
        assert!(lines[1].contains("deadlock") && lines[2].contains("timeout"));
    }
}
