//! The notifiers against a mock that enforces each vendor's documented limits.

use std::collections::{BTreeMap, BTreeSet};

use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::mock_api::Api;
use aedile_tests_support::wait::clock;
use serde_json::Value;

use super::Project;

const JOBS: usize = 100;
const ROUTING_KEY: &str = "dummy0123456789abcdef0123456789a";
/// Each notifier's path and format. `compatible` takes Slack's format, but has Discord's limit.
const NOTIFIERS: [(&str, &str); 6] = [
    ("slack", "slack"),
    ("compatible", "slack"),
    ("discord", "discord"),
    ("teams", "teams"),
    ("text", "text"),
    ("json", "json"),
];
const PAGERDUTY: &str = "v2/enqueue";

fn name(number: usize) -> String {
    format!("http.reindex-the-catalogue-of-tenant-{number:03}")
}

fn jobs_file(url: &str) -> String {
    let job = |number| {
        format!(
            "[[job]]\nname = '{}'\nschedule = {{ interval = '10s', attempts = 1 }}\n\
             config = {{ url = '{url}/service/{number}', show-response = true }}\n",
            name(number)
        )
    };
    let notifier = |name: String, settings: String| {
        format!(
            "[[job]]\nname = '{name}'\nschedule.interval = '1s'\n\
             config = {{ {settings}, wait = '0s', jobs = ['http.*'] }}\n"
        )
    };
    let notifiers = NOTIFIERS.map(|(path, format)| {
        let settings = format!("url = '{url}/{path}', format = '{format}'");
        notifier(format!("notify.{path}"), settings)
    });
    let pagerduty = format!("url = '{url}', secret = 'routing-key'");
    let jobs = (0..JOBS).map(job).chain(notifiers);
    jobs.chain([notifier("pagerduty.ops".to_owned(), pagerduty)])
        .collect()
}

/// The text that a receiver shows, unless it refuses the body.
fn shown(receiver: &str, body: &str) -> Option<String> {
    let json: Value = serde_json::from_str(body).unwrap_or_default();
    let within = |text: &Value, limit| {
        let text = text.as_str()?;
        (1..=limit)
            .contains(&text.encode_utf16().count())
            .then(|| text.to_owned())
    };
    match receiver {
        "slack" => (json["blocks"].as_array()?.iter())
            .map(|block| within(&block["text"]["text"], 3000))
            .collect(),
        "compatible" => within(&json["text"], 2000),
        "discord" => within(&json["content"], 2000),
        "teams" => {
            let card = &json["attachments"][0]["content"];
            (card["type"] == "AdaptiveCard" && body.len() <= 28_000)
                .then(|| card["body"].to_string())
        }
        "text" => (body.len() <= 4096).then(|| body.to_owned()),
        _ => Some(json["events"].to_string()),
    }
}

#[derive(Debug, Default)]
struct Vendors {
    requests: BTreeMap<String, usize>,
    /// The jobs that each receiver has heard of.
    reported: BTreeMap<String, BTreeSet<String>>,
    /// The job of each open incident, by its key.
    incidents: BTreeMap<String, String>,
}

impl Vendors {
    fn answer(&mut self, path: &str, body: &str, event: &str) -> &'static str {
        let count = self.requests.entry(path.to_owned()).or_default();
        *count += 1;
        if *count % 120 == 2 {
            return "429 Too Many Requests";
        }
        let text = match path {
            PAGERDUTY => self.page(&serde_json::from_str(body).unwrap()),
            _ => shown(path, body),
        };
        let Some(text) = text else {
            assert_eq!(path, "compatible", "{body}");
            return "400 Bad Request";
        };
        assert!(text.contains(event), "{path}: {text}");
        assert!(path == "json" || !text.contains("@everyone") && !text.contains("://"));
        let named = (0..JOBS).map(name).filter(|job| text.contains(job));
        let reported = self.reported.entry(path.to_owned()).or_default();
        reported.extend(named);
        "202 Accepted"
    }

    fn page(&mut self, event: &Value) -> Option<String> {
        assert_eq!(event["routing_key"], ROUTING_KEY);
        let key = event["dedup_key"].as_str().filter(|key| key.len() <= 255)?;
        if event["event_action"] == "resolve" {
            return Some(self.incidents.remove(key)? + " recovered");
        }
        let text = |field: &str| event["payload"][field].as_str().map(str::to_owned);
        text("source").and(text("severity"))?;
        self.incidents.insert(key.to_owned(), text("component")?);
        text("summary").filter(|summary| summary.len() <= 1024)
    }

    fn reports(&self) -> usize {
        self.reported.values().map(BTreeSet::len).sum()
    }

    /// Serves the jobs with `status`, until a receiver has heard of another job's `event`.
    async fn await_report(&mut self, api: &Api, status: &str, event: &str) {
        let before = self.reports();
        while self.reports() == before {
            let request = api.receive(&[]).await;
            let (head, body) = request.text.split_once("\r\n\r\n").unwrap();
            let path = &head.split(' ').nth(1).unwrap()[1..];
            if path.starts_with("service/") {
                let page = "@everyone: see https://a.example";
                request.reply_with(status, page).await;
            } else {
                let answer = self.answer(path, body, event);
                request.reply(answer).await;
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hundred_jobs_that_fail_and_recover_are_all_reported_in_every_format() {
    let (api, key) = (Api::start(), tempfile::NamedTempFile::new().unwrap());
    std::fs::write(&key, ROUTING_KEY).unwrap();
    let origins = ["http", "notify", "pagerduty"].map(|job| format!("{job}.*={}", api.url()));
    let config = format!(
        "http-allow = {origins:?}\nroll-back-after = 0\n\
         [secrets.routing-key]\nfile = {:?}\nplugins = ['pagerduty.*']",
        key.path()
    );
    let project = Project::new(Kind::Sqlite, &config).await;
    project.apply(0, &jobs_file(&api.url()), &["--yes", "--force"]);
    let node = project.site.leader("a").await;

    let mut vendors = Vendors::default();
    for (status, event, incidents) in [
        ("404 Not Found", "failing", JOBS),
        ("200 OK", "recovered", 0),
    ] {
        vendors.reported.clear();
        // Each report has its own bound, so a slow machine only takes longer.
        while vendors.reports() < JOBS * (NOTIFIERS.len() + 1) {
            let report = vendors.await_report(&api, status, event);
            let served = clock().timeout(2 * BOUND, report).await;
            served.unwrap_or_else(|_| panic!("not all are {event}: {:?}", vendors.requests));
        }
        assert_eq!(vendors.incidents.len(), incidents);
    }
    assert!(!node.log().contains(ROUTING_KEY));
}
