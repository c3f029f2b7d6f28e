//! Plants a distinct secret wherever a user can put one, runs every command, route and notification
//! format, and searches all output and files.
//!
//! In the texts here, `<node:PLACE>` stands for a secret of the node, `<job:PLACE>` for one in a job's
//! configuration or input, and `<row:PLACE>` for a value in the application's table.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod commands;
mod site;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use aedile_tests_admin::Client;
use aedile_tests_support::binary::Node;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::BOUND;
use aedile_tests_support::wait::until;
use serde_json::{Value, json};

use self::site::{Class, FAILING, FORMATS, Site};

const ALL: &[Class] = &[Class::Node, Class::Job, Class::Row];
/// An operator may see why the database has refused a row.
const CREDENTIALS: &[Class] = &[Class::Node, Class::Job];

const STREAMS: [&str; 2] = ["/api/v1/events", "/api/v1/dashboard-events"];

/// The routes that refuse a client without the token, if the node has one.
const GUARDED: [&str; 4] = [
    "/api/v1/plugins",
    "/api/v1/plugins/{plugin}",
    "/api/v1/plugins/{plugin}/history",
    "/api/v1/runs/{run}",
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_secret_appears_where_it_does_not_belong_with_sqlite() {
    search(Kind::Sqlite).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_secret_appears_where_it_does_not_belong_with_postgres() {
    search(Kind::Postgres).await;
}

async fn search(metadata: Kind) {
    let site = Site::new(metadata).await;
    let mut guarded = site.node("guarded", true);
    Client::of(&guarded).await.until_leader().await;
    let mut open = site.node("open", false);
    commands::deploy(&site);

    let messages = notifications(&site).await;
    site.look_for(ALL, "a notification", &messages);
    for text in [
        "raise_exception (SQLSTATE P0001)",
        "syntax_error",
        "is ambiguous",
    ] {
        assert!(messages.contains(text), "{text} is not in {messages}");
    }

    assert_eq!(site.public_relations().await, 1, "only `people`");
    search_routes(&site, &guarded, &open).await;
    commands::run_all(&site);
    assert_eq!([guarded.stop(), open.stop()], [Some(0); 2]);
    commands::run_last(&site);
    for node in [guarded, open] {
        site.look_for(CREDENTIALS, "a node's log", &node.log());
    }
    search_files(&site, &site.path("state"));
    site.assert_none_found();
}

/// Waits until each notifier has reported each failing job, and returns their messages.
async fn notifications(site: &Site) -> String {
    let messages_to = |path: &str| -> String {
        let received = site.received().into_iter();
        received
            .filter(|(head, _)| head.contains(path))
            .map(|(_, body)| body.replace('\u{200b}', ""))
            .collect()
    };
    for notifier in FORMATS.iter().chain(&["hook", "pagerduty"]) {
        for job in FAILING {
            until(&format!("{job} in {notifier}"), BOUND, async || {
                messages_to(&format!("/alerts/{notifier}/"))
                    .contains(job)
                    .then_some(())
            })
            .await;
        }
    }
    // PagerDuty is the routing key's own receiver.
    messages_to("/alerts/").replace(&site.plant("<node:routing-key>"), "")
}

async fn search_routes(site: &Site, guarded: &Node, open: &Node) {
    let (stranger, local) = (Client::of(guarded).await, Client::of(open).await);
    let administrator = stranger.with(&site.plant("<node:admin-token>"));
    // These come first, because they cannot wait for the rate limit.
    for path in STREAMS {
        site.look_for(ALL, path, &stranger.first_events(path).await.1);
        site.look_for(CREDENTIALS, path, &local.first_events(path).await.1);
    }
    let document = stranger.get("/api/v1/openapi.json").await;
    let ids = async |path: &str, list: &str, field: &str| -> Vec<String> {
        let items = administrator.get(path).await[list]
            .as_array()
            .unwrap()
            .clone();
        items
            .iter()
            .map(|item| item[field].as_str().unwrap().to_owned())
            .collect()
    };
    let parameters = [
        (
            "{plugin}",
            ids("/api/v1/plugins", "plugins", "plugin").await,
        ),
        ("{run}", ids("/api/v1/runs", "runs", "run").await),
        (
            "{request}",
            ids("/api/v1/requested-runs", "requests", "id").await,
        ),
        ("{object}", vec!["1".to_owned()]),
        ("{target}", vec!["object-1".to_owned()]),
        ("{node}", vec!["open".to_owned()]),
    ];
    for (template, methods) in document["paths"].as_object().unwrap() {
        let paths = match parameters.iter().find(|(name, _)| template.contains(name)) {
            Some((name, values)) => values
                .iter()
                .map(|value| template.replace(name, value))
                .collect(),
            None => BTreeSet::from([template.clone()]),
        };
        assert!(!paths.is_empty(), "{template}");
        if methods.get("get").is_none() {
            let path = paths.first().unwrap();
            for client in [&stranger, &local] {
                let reply = client.post(path, &json!({})).await;
                assert!(
                    matches!(reply.status, 401 | 403),
                    "{path}: {}",
                    reply.status
                );
            }
            continue;
        }
        for path in paths
            .iter()
            .filter(|path| !STREAMS.contains(&path.as_str()))
        {
            let reply = ask(&stranger, path).await;
            assert_eq!(
                reply.0 == 401,
                GUARDED.contains(&template.as_str()),
                "{path}"
            );
            site.look_for(ALL, path, &reply.1);
            site.look_for(CREDENTIALS, path, &ask(&local, path).await.1);
            site.look_for(&[Class::Node], path, &ask(&administrator, path).await.1);
        }
    }
    let job: Value = administrator.get("/api/v1/plugins/http.ping").await;
    assert!(job.to_string().contains(&site.plant("<job:query>")));
    for path in ["plan", "check", "backups/list", "plugins/http.ping/export"] {
        let reply = administrator
            .post(&format!("/api/v1/{path}"), &json!({}))
            .await;
        site.look_for(&[Class::Node], path, &reply.body);
    }
}

/// The status and the body of an answer that the rate limit has let through.
async fn ask(client: &Client, path: &str) -> (u16, String) {
    let (answer, _) = until(path, BOUND, async || {
        let reply = client.ask("GET", path, &[], None).await;
        (reply.status != 429).then_some((reply.status, reply.body))
    })
    .await;
    answer
}

/// No file has a secret of the node, and only a private one has that of a job.
fn search_files(site: &Site, path: &Path) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            search_files(site, &entry.unwrap().path());
        }
        return;
    }
    let is_private = path.metadata().unwrap().permissions().mode() & 0o077 == 0;
    let classes = if is_private { &[Class::Node] } else { ALL };
    let text = String::from_utf8_lossy(&fs::read(path).unwrap()).into_owned();
    site.look_for(classes, &path.display().to_string(), &text);
}
