//! The routes that run in a child process behave like their commands.

use aedile_state::Command;
use aedile_tests_admin::{Client, Reply};
use aedile_tests_support::environment::Environment;
use aedile_tests_support::operator::Module;
use aedile_tests_support::{inspect, picomq::NODE};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

/// Posts a request that must succeed.
async fn done(client: &Client, path: &str, body: &Value) -> Value {
    let reply = client.post(path, body).await;
    assert_eq!(reply.status, 200, "{path}: {}", reply.body);
    reply.json()
}

/// Posts a request that must fail with this status and message.
async fn refused(client: &Client, path: &str, body: &Value, status: u16, part: &str) {
    let Reply {
        status: got,
        body: text,
        ..
    } = client.post(path, body).await;
    assert!(got == status && text.contains(part), "{path}: {got} {text}");
}

fn written(answer: &Value) -> (&Value, &Value) {
    (&answer["outcome"], &answer["revision"])
}

/// Creates and deletes the empty stream `/lost%20one`.
pub(crate) async fn delete_a_stream(env: &Environment) {
    let mut raw = env.raw().await;
    let stream = inspect::state(&mut raw).await.next_stream_id();
    let (node, node_epoch, key) = (NODE.node, NODE.epoch, "/lost%20one".to_owned());
    let value = [&[1][..], &stream.0.to_be_bytes(), &[0; 40]].concat();
    let row = aedile_state::codec::encode_batch(&[
        Command::CreateStream { node, node_epoch },
        Command::PutKv {
            key: key.clone(),
            value,
        },
        Command::DeleteKv { key },
        Command::DeleteStream {
            node,
            node_epoch,
            stream,
            epoch: -1,
        },
    ]);
    loop {
        let next = raw.last().await.expect("the last index") + 1;
        if raw.append(next, &row).await.expect("an append") {
            break;
        }
    }
}

/// Verifies the backups, and undeletes an empty stream.
pub(crate) async fn recovery(client: &Client, env: &Environment) {
    let runs = "/api/v1/runs?plugin=backup";
    client
        .until("a backup", runs, |runs| runs["runs"][0].is_object())
        .await;
    for (action, verified) in [("list", false), ("verify", true)] {
        let backups = done(client, &format!("/api/v1/backups/{action}"), &json!({})).await;
        let chain = &backups["chains"][0];
        assert!(
            backups["verified"] == verified && chain["rows"].is_array(),
            "{backups}"
        );
    }
    delete_a_stream(env).await;
    let mut raw = env.raw().await;
    let deleted = done(client, "/api/v1/undelete/list", &json!({"limit": 5})).await;
    assert_eq!(deleted["streams"][0]["name"], "/lost%20one");
    let path = "/api/v1/undelete";
    refused(client, path, &json!({"name": "/never"}), 400, "/never").await;
    for (write, outcome) in [(false, "preview"), (true, "restored")] {
        let request = json!({"name": "lost%20one", "as": "/found", "write": write});
        assert_eq!(done(client, path, &request).await["outcome"], outcome);
        assert_eq!(
            inspect::state(&mut raw).await.kv_get("/found").is_some(),
            write
        );
    }
}

/// Takes a plugin from its first deploy to its removal.
pub(crate) async fn a_plugin(client: &Client) {
    let notes = "/api/v1/plugins/notes";
    let module = Module::noter("notes", "1.0.0", "k", "v");
    let mut order = json!({
        "who": "ann",
        "why": "OPS-7",
        "module": STANDARD.encode(&module.bytes),
        "settings": {"every": "200ms", "limits": {"memory": "32MiB"}},
        "dry_run": true,
    });
    let dry = done(client, "/api/v1/deploy", &order).await;
    assert_eq!(
        (&dry["outcome"], &dry["needs_approval"]),
        (&json!("fits"), &json!(["commands.put-kv"]))
    );
    assert_eq!(dry["first_tick"]["totals"]["commands"], 1);
    // Linux limits one command-line argument to 128 KiB.
    let config = json!({"padding": "x".repeat(200 << 10)});
    let mut large = order.clone();
    large["settings"]["config"] = config.clone();
    assert!(done(client, "/api/v1/deploy", &large).await["record"]["config"] == config);
    order["dry_run"] = json!(false);
    let deployed = done(client, "/api/v1/deploy", &order).await;
    assert_eq!(written(&deployed), (&json!("written"), &json!(1)));
    let record = &deployed["record"];
    assert_eq!(
        (&record["who"], &record["why"], &record["limits"]["memory"]),
        (&json!("ann"), &json!("OPS-7"), &json!(32 << 20))
    );
    let grant = json!({"grants": ["commands.put-kv"], "kv_prefixes": ["ours/"]});
    let granted = done(client, &format!("{notes}/grant"), &grant).await;
    assert_eq!(written(&granted), (&json!("written"), &json!(2)));
    client
        .until("the plugin at work", notes, |of| {
            of["here"]["last"]["outcome"] == "done"
        })
        .await;

    // A change based on an older revision is refused.
    let set = |revision: u64| json!({"revision": revision, "settings": {"config": {"a": 1}}});
    refused(client, &format!("{notes}/set"), &set(1), 409, "revision 2").await;
    let changed = done(client, &format!("{notes}/set"), &set(2)).await;
    assert_eq!(changed["record"]["config"], json!({"a": 1}));
    let large = json!({"settings": {"config": config}});
    assert!(done(client, &format!("{notes}/set"), &large).await["record"]["config"] == config);
    done(client, &format!("{notes}/set"), &set(4)).await;

    order["canary"] = json!(10_000);
    order["settings"]["every"] = json!("300ms");
    for (decision, interval) in [("withdraw", 200), ("promote", 300)] {
        done(client, "/api/v1/deploy", &order).await;
        let candidate = &client.get(notes).await["candidate"];
        assert_eq!(candidate["differences"][0]["key"], "schedule.interval_ms");
        done(client, &format!("{notes}/{decision}"), &json!({})).await;
        let decided = client.get(notes).await;
        assert!(decided["candidate"].is_null(), "{decided}");
        assert_eq!(
            decided["live"]["record"]["schedule"]["interval_ms"],
            interval
        );
    }
    previews(client, order).await;
    let revoked = done(client, &format!("{notes}/revoke"), &grant).await;
    assert_eq!(revoked["record"]["kv_prefixes"], json!([]));

    // Remove the plugin, then restore it from its bundle.
    let bundle = done(client, &format!("{notes}/export"), &json!({})).await;
    let removed = done(client, &format!("{notes}/remove"), &json!({"who": "ann"})).await;
    assert_eq!(removed["record"]["removed"], true);
    let back = json!({"bundle": bundle["bundle"], "grants": ["commands.put-kv"]});
    let back = done(client, "/api/v1/import", &back).await;
    assert_eq!(
        (&back["plugin"], &back["record"]["config"]),
        (&json!("notes"), &json!({"a": 1}))
    );
    done(client, &format!("{notes}/remove"), &json!({})).await;
    let reset = done(client, "/api/v1/plugins/cleaner/reset", &json!({})).await;
    assert_eq!(reset["record"]["module"], json!({"embedded": true}));
}

/// Each route that gives a plugin with effects another configuration returns its preflight.
async fn previews(client: &Client, mut canary: Value) {
    let post = async |action: &str, body: Value| {
        done(client, &format!("/api/v1/plugins/notes/{action}"), &body).await
    };
    let effect = json!({"grants": ["http.send"]});
    post("grant", effect.clone()).await;
    canary["settings"]["config"] = json!({"a": 2});
    for answer in [
        done(client, "/api/v1/deploy", &canary).await,
        post("promote", json!({})).await,
        post("rollback", json!({})).await,
        post("set", json!({"settings": {"config": {"a": 3}}})).await,
    ] {
        assert_eq!(answer["outcome"], "written");
        assert_eq!(answer["preflight"]["plugin"], "notes", "{answer}");
    }
    let dry = post("rollback", json!({"dry_run": true})).await;
    assert_eq!(dry["preflight"]["plugin"], "notes", "{dry}");
    let path = "/api/v1/plugins/notes";
    assert_eq!(client.get(path).await["live"]["record"]["config"]["a"], 3);
    for action in ["rollback", "promote", "disable"] {
        let (path, body) = (
            format!("{path}/{action}"),
            json!({"dry_run": true, "force": true}),
        );
        refused(client, &path, &body, 400, "`dry_run`").await;
    }
    post("rollback", json!({})).await;
    post("revoke", effect).await;
}

/// Invalid requests are refused with the reason.
pub(crate) async fn mistakes(client: &Client) {
    let deploy = "/api/v1/deploy";
    let garbage = json!({"module": STANDARD.encode("no module")});
    refused(client, deploy, &garbage, 422, "refused").await;
    refused(client, deploy, &json!({"module": "?"}), 400, "base64").await;
    refused(client, deploy, &json!({}), 400, "`module`").await;
    // No file of the node is read.
    let file = json!({"module": "AA==", "signature": "/etc/passwd"});
    refused(client, deploy, &file, 400, "untrusted comment:").await;
    let cleaner = "/api/v1/plugins/cleaner";
    // A value is never interpreted as a flag.
    let grant = json!({"grants": ["--config=/etc/passwd"]});
    refused(client, &format!("{cleaner}/grant"), &grant, 400, "--config").await;
    let set = json!({"settings": {"every": "soon"}});
    refused(client, &format!("{cleaner}/set"), &set, 400, "soon").await;
    let near = format!("/api/v1/plugins/{}/remove", "claener");
    refused(client, &near, &json!({}), 404, "cleaner").await;
}

/// The read-only tasks.
pub(crate) async fn looks(client: &Client, env: &Environment) {
    let plan = done(client, "/api/v1/plan", &json!({"enable": ["orphans"]})).await;
    let plugins = plan["plugins"].as_array().expect("a list");
    assert!(plugins.iter().any(|of| of["plugin"] == "orphans"), "{plan}");
    let check = done(client, "/api/v1/check", &json!({})).await;
    assert!(check["items"].as_array().map(Vec::len) > Some(5), "{check}");
    let marked = env.catalog.marked[0];
    let path = format!("/api/v1/objects/{marked}/explain");
    let steps = done(client, &path, &json!({})).await["history"]["steps"].clone();
    let steps = steps.as_array().expect("a list");
    let marked = steps.iter().any(|step| {
        let what = step["what"].as_str().unwrap_or_default();
        what.starts_with("marked")
    });
    assert!(marked, "{steps:?}");
    let state = client.get("/api/v1/state").await;
    assert_eq!(state["objects"], env.catalog.live.len());
    let usage = crate::usage::refresh(client).await["usage"].take();
    assert_eq!(usage["categories"]["live"]["objects"], state["objects"]);
}
