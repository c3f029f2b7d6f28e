//! Exercises every API operation.

use aedile_tests_admin::Embedded;
use aedile_tests_admin::{Contract, TOKEN};
use aedile_tests_support::catalog::faults;
use aedile_tests_support::databases::Kind;
use aedile_tests_support::environment::{BOUND, Environment};
use aedile_tests_support::operator::{Module, Operator};
use aedile_tests_support::wait::until;
use serde_json::{Value, json};

use crate::{start, tasks};

fn has_run(runs: &Value) -> bool {
    runs["runs"][0].is_object()
}

fn role(status: &Value) -> &str {
    status["node"]["role"].as_str().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_response_matches_the_openapi_document() {
    let env = Environment::new(Kind::Sqlite, 20, 30).await;
    let (node, client) = Embedded::start(&env, "anna").await;
    let status = client
        .until("a clean queue", "/api/v1/status", |status| {
            role(status) == "holder"
                && status["node"]["backlog"]["destroyed"] == 0
                && status["ready"]["ready"] == true
        })
        .await;
    assert_eq!(status["leader"]["here"], true);
    assert_eq!(status["node"]["backlog"]["objects"], 20);
    assert_eq!(client.get("/readyz").await["ready"], true);
    client.get("/livez").await;
    // The node lists itself even before its first heartbeat is polled.
    let nodes = client.get("/api/v1/nodes").await;
    assert_eq!(nodes["nodes"][0]["node"], "anna");

    // The queue is empty before the tick has ended.
    let path = "/api/v1/runs?plugin=cleaner";
    let runs = client.until("a run", path, has_run).await;
    let run = &runs["runs"][0];
    assert_eq!(
        (&run["outcome"], &run["failed"]),
        (&json!("done"), &json!(false))
    );
    let path = format!("/api/v1/runs/{}", run["run"].as_str().unwrap());
    let detail = client.with(TOKEN).get(&path).await["detail"].clone();
    let deletions = detail["deletions"].as_object().unwrap();
    assert_eq!(
        deletions.values().filter_map(Value::as_u64).sum::<u64>(),
        30
    );
    assert!(detail["answers"]["applied"].as_u64() > Some(0), "{detail}");
    assert_eq!(
        client.get("/api/v1/runs?failed=true").await["runs"],
        json!([])
    );

    let live = client
        .get(&format!("/api/v1/objects/{}", env.catalog.live[0]))
        .await;
    assert!(live["live"].is_object(), "{live}");
    let gone = client
        .get(&format!("/api/v1/objects/{}", env.catalog.marked[0]))
        .await;
    assert!(gone["live"].is_null() && gone["mark"].is_null(), "{gone}");
    assert_eq!(gone["deletions"][0]["run"]["plugin"], "cleaner", "{gone}");
    let never = client.get("/api/v1/objects/18446744073709551615").await;
    assert!(
        never["live"].is_null() && never["deletions"] == json!([]),
        "{never}"
    );
    assert_ne!(never["answer"], gone["answer"]);

    for span in ["", "?span=hour", "?span=day"] {
        let points = client.get(&format!("/api/v1/backlog{span}")).await;
        assert!(!points["points"].as_array().unwrap().is_empty());
    }
    let plugins = client.with(TOKEN).get("/api/v1/plugins").await;
    let names: Vec<_> = plugins["plugins"]
        .as_array()
        .unwrap()
        .iter()
        .map(|of| &of["plugin"])
        .collect();
    assert!(
        names.contains(&&json!("cleaner")) && names.contains(&&json!("expiry")),
        "{names:?}"
    );
    let jobs = client.get("/api/v1/jobs?search=clean").await;
    assert_eq!(jobs["jobs"][0]["state"], "ok", "{jobs}");
    let preview = client.get("/api/v1/schedule?interval=90s").await;
    assert_eq!(preview["schedule"], "every 1m 30s");

    changes(&client.with(TOKEN)).await;
    tasks::looks(&client.with(TOKEN), &env).await;
    tasks::a_plugin(&client.with(TOKEN)).await;
    tasks::mistakes(&client.with(TOKEN)).await;
    holds(&client.with(TOKEN), env.catalog.live[0]).await;
    conflicts(&client.with(TOKEN), &env, env.catalog.live[1]).await;
    tasks::recovery(&client.with(TOKEN), &env).await;
    divergence(&client.with(TOKEN), &env).await;
    // Checked last, so that the steps above overlap with the 15 s poll interval.
    polled_data(&client).await;
    retry(&client.with(TOKEN), &env).await;
    approve(&client.with(TOKEN)).await;

    let bad = client.ask("GET", "/api/v1/objects/x", &[], None).await;
    assert_eq!(bad.status, 400);
    for query in ["limit=0", "run_id=ab", "plugin=a&run_id=%25"] {
        let path = format!("/api/v1/runs?{query}");
        assert_eq!(client.ask("GET", &path, &[], None).await.status, 400);
    }
    let bad = client.ask("GET", "/api/v1/runs?plugn=a", &[], None).await;
    assert!(
        bad.status == 400 && bad.body.contains("plugn"),
        "{}",
        bad.body
    );
    let bad = client
        .ask("GET", "/api/v1/backlog?span=year", &[], None)
        .await;
    assert_eq!(bad.status, 400);
    let gone = client
        .with(TOKEN)
        .ask("GET", "/api/v1/runs/a.1.2.b", &[], None)
        .await;
    assert_eq!(gone.status, 404);
    assert_eq!(
        client.get("/api/v1/openapi.json").await,
        *Contract::get().document()
    );
    node.stop().await;

    // Every documented JSON operation must have succeeded at least once.
    let seen = Contract::get().seen();
    for (path, operations) in Contract::get().document()["paths"].as_object().unwrap() {
        for method in operations.as_object().unwrap().keys() {
            let operation = format!("{method} {path} 200");
            assert!(
                seen.contains(&operation) || path == "/metrics" || path.ends_with("events"),
                "{operation} was never answered"
            );
        }
    }
}

async fn plugin_keys(client: &aedile_tests_admin::Client) {
    let keys = "/api/v1/plugins/cleaner/keys";
    for (action, body, status) in [
        ("put", json!({"key": "a", "text": "1"}), 200),
        ("put", json!({"key": "b", "base64": "/wA="}), 200),
        ("put", json!({"key": "c", "text": "1"}), 200),
        ("put", json!({"key": "d"}), 400),
        ("put", json!({"key": "", "text": "1"}), 400),
        ("delete", json!({"key": "c"}), 200),
        ("delete", json!({"key": "c"}), 409),
        ("set-version", json!({"version": 0}), 200),
    ] {
        let answer = client.post(&format!("{keys}/{action}"), &body).await;
        assert_eq!(answer.status, status, "{action} {body}: {}", answer.body);
    }
    let page = client.get(&format!("{keys}?after=a")).await;
    assert_eq!(page["keys"], json!([{"key": "b", "bytes": 2}]));
    let value = client
        .post(&format!("{keys}/get"), &json!({"key": "b"}))
        .await;
    assert_eq!(
        value.json(),
        json!({"key": "b", "text": null, "base64": "/wA="})
    );
}

/// Nodes, leases and the lease history appear after a database poll.
async fn polled_data(client: &aedile_tests_admin::Client) {
    client
        .until(
            "the freeze in the history",
            "/api/v1/lease/history",
            |history| {
                let terms = history["terms"].as_array().unwrap();
                terms.iter().any(|term| term["state"] == "unfrozen")
            },
        )
        .await;
    client
        .until("the node's heartbeat", "/api/v1/nodes", |nodes| {
            nodes["nodes"][0]["status"]["role"] == "holder"
        })
        .await;
    client
        .until("the lease row", "/api/v1/leases", |leases| {
            leases["leases"][0]["holder"]
                .as_str()
                .is_some_and(|holder| holder.starts_with("anna"))
        })
        .await;
}

/// Plugin and lease actions, with their error cases.
async fn changes(client: &aedile_tests_admin::Client) {
    let cleaner = "/api/v1/plugins/cleaner";
    let by = json!({"who": "ann", "why": "OPS-7"});
    let done = client.post(&format!("{cleaner}/disable"), &by).await;
    assert_eq!((done.status, &done.json()["revision"]), (200, &json!(1)));
    let again = client.post(&format!("{cleaner}/disable"), &by).await.json();
    assert_eq!(
        (&again["outcome"], &again["revision"]),
        (&json!("unchanged"), &json!(1))
    );
    client
        .until("a disabled cleaner", cleaner, |of| {
            of["here"]["state"] == "disabled"
        })
        .await;
    // A run request stores no reason, so `why` is rejected.
    let run = client.post(&format!("{cleaner}/run"), &by).await;
    assert!(
        run.status == 400 && run.body.contains("`why`"),
        "{}",
        run.body
    );
    let who = json!({"who": "ann"});
    let run = client.post(&format!("{cleaner}/run"), &who).await;
    assert!(
        run.status == 409 && run.body.contains("disabled"),
        "{}",
        run.body
    );

    // A request based on a stale revision is rejected.
    let seen = json!({"revision": 0});
    let lost = client.post(&format!("{cleaner}/enable"), &seen).await;
    assert!(
        lost.status == 409 && lost.body.contains("revision 1"),
        "{}",
        lost.body
    );
    let done = client
        .post(&format!("{cleaner}/enable"), &json!({"revision": 1}))
        .await;
    assert_eq!((done.status, &done.json()["revision"]), (200, &json!(2)));
    let history = client.get(&format!("{cleaner}/history")).await;
    let first = &history["revisions"][1]["record"];
    assert_eq!(
        (&first["who"], &first["why"]),
        (&json!("ann"), &json!("OPS-7"))
    );
    assert_eq!(history["revisions"][0]["record"]["who"], "admin API");
    let back = client
        .post(&format!("{cleaner}/rollback"), &json!({"to": 9}))
        .await;
    assert!(
        back.status == 409 && back.body.contains("revision 9"),
        "{}",
        back.body
    );
    let back = client
        .post(&format!("{cleaner}/rollback"), &json!({"to": 1}))
        .await;
    assert_eq!(back.status, 200, "{}", back.body);

    plugin_keys(client).await;

    client
        .until("a cleaner that runs", cleaner, |of| {
            of["here"]["state"] != "disabled"
        })
        .await;
    let asked = client.post(&format!("{cleaner}/run"), &who).await;
    assert_eq!(
        (asked.status, &asked.json()["outcome"]),
        (200, &json!("asked"))
    );
    let id = asked.json()["request"]["id"].as_str().unwrap().to_owned();
    let asked = async || {
        let runs = client.get("/api/v1/runs?plugin=cleaner&limit=1").await;
        let run = runs["runs"][0]["run"].as_str().unwrap();
        let run = client.get(&format!("/api/v1/runs/{run}")).await;
        (run["detail"]["asked_by"] == json!(["ann"])).then_some(())
    };
    until("the run that was asked for", BOUND, asked).await;
    requested_runs(client, &id).await;

    let near = client.post("/api/v1/plugins/claener/enable", &by).await;
    assert_eq!(
        (near.status, &near.json()["near"]),
        (404, &json!(["cleaner"]))
    );
    let near = client
        .ask("GET", "/api/v1/plugins/expirey", &[], None)
        .await;
    assert_eq!(
        (near.status, &near.json()["near"]),
        (404, &json!(["expiry"]))
    );
    let wrong = client
        .post("/api/v1/lease/step-down", &json!({"epoch": 999_999}))
        .await;
    assert!(
        wrong.status == 409 && wrong.body.contains("not 999999"),
        "{}",
        wrong.body
    );
    let long = client
        .post(
            "/api/v1/lease/step-down",
            &json!({"cool_down_ms": 3_600_001}),
        )
        .await;
    assert_eq!(long.status, 400);
    let near = client
        .post("/api/v1/lease/step-down", &json!({"lease": "shard"}))
        .await;
    assert_eq!(
        (near.status, &near.json()["near"]),
        (404, &json!(["shared"]))
    );
    frozen(client).await;
    let down = client
        .post("/api/v1/lease/step-down", &json!({"cool_down_ms": 0}))
        .await;
    assert_eq!(down.status, 200, "{}", down.body);
}

/// Places, lists and releases a hold.
async fn holds(client: &aedile_tests_admin::Client, object: u64) {
    let path = format!("/api/v1/holds/{object}");
    let by = json!({"who": "ann", "why": "OPS-7"});
    let held = client.post(&format!("{path}/add"), &by).await;
    assert_eq!(
        (held.status, &held.json()["outcome"]),
        (200, &json!("held"))
    );
    let list = client.get("/api/v1/holds").await;
    assert_eq!(
        (&list["holds"][0]["id"], &list["holds"][0]["who"]),
        (&json!(object), &json!("ann"))
    );
    let report = client.get(&format!("/api/v1/objects/{object}")).await;
    assert!(
        report["held"]
            .as_str()
            .unwrap()
            .contains("held by ann: OPS-7"),
        "{report}"
    );
    let invalid = client.post("/api/v1/holds/strem:1/add", &by).await;
    assert!(
        invalid.status == 400 && invalid.body.contains("stream:1"),
        "{}",
        invalid.body
    );
    let over = client
        .post(&format!("{path}/add"), &json!({"until": 1}))
        .await;
    assert_eq!(over.status, 400);
    let released = client.post(&format!("{path}/remove"), &json!({})).await;
    assert_eq!(
        (released.status, &released.json()["outcome"]),
        (200, &json!("released"))
    );
    let again = client.post(&format!("{path}/remove"), &json!({})).await;
    assert_eq!(again.status, 409, "{}", again.body);
}

/// Forgetting a conflicting mark drops the mark and keeps the object.
async fn conflicts(client: &aedile_tests_admin::Client, env: &Environment, object: u64) {
    faults::conflict(env, object).await;
    client
        .until("a conflict", "/api/v1/status", |status| {
            status["node"]["backlog"]["conflicts"] == 1
        })
        .await;
    let forget = "/api/v1/parked/forget";
    let unsure = client.post(forget, &json!({"objects": [object]})).await;
    assert!(
        unsure.status == 400 && unsure.body.contains("leave_bytes"),
        "{}",
        unsure.body
    );
    let mut order = json!({"who": "ann", "objects": [object, 999_999], "leave_bytes": true});
    let invalid = client.post(forget, &order).await;
    assert!(
        invalid.status == 409 && invalid.body.contains("in conflict: 999999;"),
        "{}",
        invalid.body
    );
    order["objects"] = json!([object]);
    let done = client.post(forget, &order).await;
    assert_eq!(done.status, 200, "{}", done.body);
    client
        .until("an empty queue", "/api/v1/status", |status| {
            let backlog = &status["node"]["backlog"];
            backlog["conflicts"] == 0 && backlog["destroyed"] == 0
        })
        .await;
    let report = client.get(&format!("/api/v1/objects/{object}")).await;
    assert!(report["live"].is_object(), "{report}");

    let retry = "/api/v1/parked/retry";
    let invalid = client.post(retry, &json!({"objects": [object]})).await;
    assert_eq!(invalid.status, 409, "{}", invalid.body);
    assert_eq!(client.post(retry, &json!({})).await.status, 400);
    let done = client.post(retry, &json!({"all": true})).await;
    assert_eq!(done.status, 200, "{}", done.body);
    assert_eq!(client.get("/api/v1/parked").await["parked"], json!([]));
}

/// Clears a node's divergence record.
async fn divergence(client: &aedile_tests_admin::Client, env: &Environment) {
    let mut raw = env.raw().await;
    raw.run(
        "INSERT INTO aedile_divergence (node, idx, section, reason, found_ms) \
         VALUES ('zoe', 7, 'streams', 'a test', 1)",
    )
    .await
    .unwrap();
    let clear = "/api/v1/nodes/zoe/clear-divergence";
    let done = client.post(clear, &json!({})).await.json();
    assert_eq!(done["outcome"], "cleared", "{done}");
    let again = client.post(clear, &json!({})).await;
    assert_eq!(again.status, 409, "{}", again.body);
}

/// Freezes and unfreezes maintenance.
async fn frozen(client: &aedile_tests_admin::Client) {
    let by = json!({"who": "ann", "why": "OPS-7"});
    let done = client.post("/api/v1/lease/freeze", &by).await;
    assert_eq!(
        (done.status, &done.json()["outcome"]),
        (200, &json!("frozen"))
    );
    client
        .until("a node that is frozen", "/api/v1/status", |status| {
            status["leader"]["frozen"] == "ann (OPS-7)" && status["leader"]["holder"].is_null()
        })
        .await;
    let metrics = client.ask("GET", "/metrics", &[], None).await.body;
    assert!(metrics.contains("\naedile_lease_frozen 1\n"), "{metrics}");
    let down = client.post("/api/v1/lease/step-down", &json!({})).await;
    assert!(
        down.status == 409 && down.body.contains("frozen by ann"),
        "{}",
        down.body
    );
    let done = client.post("/api/v1/lease/unfreeze", &by).await.json();
    assert_eq!(done["outcome"], "unfrozen");
    let again = client.post("/api/v1/lease/unfreeze", &by).await.json();
    assert_eq!(again["outcome"], "unchanged");
    client
        .until("a node that leads again", "/api/v1/status", |status| {
            status["leader"]["here"] == true && status["leader"]["frozen"].is_null()
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_run_shows_its_error_and_log() {
    let env = Environment::new(Kind::Sqlite, 1, 0).await;
    let (_node, client) = start(&env, "anna", &["--roll-back-after", "0"]).await;
    let operator = Operator::new(&env).await;
    let words = "the tape has ended";
    operator
        .deploy(&Module::dying("broken", "1.0.0", words), |_| {})
        .await;
    client
        .until("a failure", "/api/v1/status", |status| {
            let plugins = status["node"]["plugins"].as_array().unwrap();
            plugins
                .iter()
                .any(|of| of["name"] == "broken" && of["failures"].as_u64() > Some(0))
        })
        .await;
    let path = "/api/v1/runs?failed=true";
    let runs = client.until("a failed run", path, has_run).await;
    let run = &runs["runs"][0];
    assert_eq!(
        (&run["plugin"], &run["outcome"]),
        (&json!("broken"), &json!("trap"))
    );
    let summary = run["summary"].as_str().unwrap();
    assert!(
        summary.contains("aborted") && summary.contains(words),
        "{summary}"
    );
    let path = format!("/api/v1/runs/{}", run["run"].as_str().unwrap());
    let log = client.with(TOKEN).get(&path).await["detail"]["log"].clone();
    assert_eq!(
        (&log[0]["level"], &log[0]["text"]),
        (&json!("error"), &json!(words))
    );
    let reply = client.ask("GET", "/metrics", &[], None).await;
    let line = "aedile_plugin_ticks_total{plugin=\"broken\",version=\"1.0.0\",outcome=\"trap\"}";
    assert!(reply.body.contains(line), "{}", reply.body);
    operator.close().await;
}

/// Retries a run that has failed, and one that does not exist.
async fn retry(client: &aedile_tests_admin::Client, env: &Environment) {
    let operator = Operator::new(env).await;
    let module = Module::trapping("broken", "1.0.0");
    operator
        .deploy(&module, |record| record.spec.schedule.on_demand = true)
        .await;
    operator.close().await;
    let is_loaded = |status: &Value| {
        let plugins = status["node"]["plugins"].as_array().unwrap();
        plugins.iter().any(|plugin| plugin["name"] == "broken")
    };
    client
        .until("the plugin", "/api/v1/status", is_loaded)
        .await;
    let who = json!({"who": "ann"});
    let queued = client.post("/api/v1/plugins/broken/run", &who).await.json();
    let id = queued["request"]["id"].as_str().unwrap();
    let path = format!("/api/v1/requested-runs/{id}");
    let has_failed = |run: &Value| run["state"] == "failed";
    let failed = client.until("a failure", &path, has_failed).await;
    let path = format!("/api/v1/runs/{id}/retry");
    let retried = client.post(&path, &who).await.json();
    assert_eq!(retried["request"]["retry"], true, "{retried}");
    assert_eq!(retried["request"]["run_id"], failed["run_id"]);
    let unknown = client.post("/api/v1/runs/999999/retry", &who).await;
    assert_eq!(unknown.status, 404);
}

/// Approves a run that the plugin `broken` holds.
async fn approve(client: &aedile_tests_admin::Client) {
    let plugin = "/api/v1/plugins/broken";
    let post =
        async |action: &str, body: Value| client.post(&format!("{plugin}/{action}"), &body).await;
    let held = |selection: &str, count: u64| {
        json!({"selection": selection, "count": count, "since": 1, "summary": "many"}).to_string()
    };
    let shown = json!({"value": held("a", 5000), "who": "ann"});
    assert_eq!(client.get(plugin).await["held"], Value::Null);
    assert_eq!(post("approve", shown.clone()).await.status, 409);
    for (current, status) in [
        ("text".to_owned(), 409),
        (held("b", 5000), 409),
        (held("a", 9000), 409),
        (held("a", 5001), 200),
    ] {
        assert_eq!(
            post("keys/get", json!({"key": "approved"})).await.status,
            409
        );
        post("keys/put", json!({"key": "held", "text": current})).await;
        let answer = post("approve", shown.clone()).await;
        assert_eq!(answer.status, status, "{current}: {}", answer.body);
    }
    let approval = post("keys/get", json!({"key": "approved"})).await.json();
    assert_eq!(approval["text"], shown["value"]);
    let current = client.get(plugin).await["held"].take();
    assert_eq!(current["value"], held("a", 5001));
    assert_eq!(current["approved"], true);
    let jobs = client.get("/api/v1/jobs?search=broken").await;
    assert_eq!(jobs["activity"]["broken"]["held"], current);

    let repeated = post("approve", shown.clone()).await.json();
    assert_eq!(repeated["request"]["who"], "ann", "{repeated}");
    for body in [json!({}), json!({"value": "{}"})] {
        assert_eq!(post("approve", body).await.status, 400);
    }
    let unknown = client.post("/api/v1/plugins/unknown/approve", &shown).await;
    assert_eq!(unknown.status, 404);
    post("disable", json!({})).await;
    assert_eq!(post("approve", shown).await.status, 409);
}

/// Lists, repeats and cancels a run of the cleaner.
async fn requested_runs(client: &aedile_tests_admin::Client, id: &str) {
    let path = |id: &str, verb: &str| format!("/api/v1/requested-runs/{id}{verb}");
    let who = json!({"who": "ann"});
    client
        .until("an outcome", &path(id, ""), |run| {
            run["state"] == "succeeded"
        })
        .await;
    let listed = client.get("/api/v1/requested-runs?plugin=cleaner").await;
    assert_eq!(listed["requests"][0]["id"], id);
    for verb in ["/cancel", "/resume"] {
        assert_eq!(client.post(&path(id, verb), &who).await.status, 409);
    }
    for verb in ["/cancel", "/repeat", "/resume"] {
        assert_eq!(
            client
                .post(&path("cleaner-0000000000000000", verb), &who)
                .await
                .status,
            404
        );
    }
    // Without a leader the new run stays in the queue.
    assert_eq!(client.post("/api/v1/lease/freeze", &who).await.status, 200);
    let repeated = client.post(&path(id, "/repeat"), &who).await.json();
    let repeated = repeated["request"]["id"].as_str().unwrap();
    let resumed = client.post(&path(repeated, "/resume"), &who).await.json();
    assert_eq!(resumed["state"], "waiting");
    let cancel = path(repeated, "/cancel");
    assert_eq!(
        client.post(&cancel, &who).await.json()["state"],
        "cancelled"
    );
    client
        .until("no leader", "/api/v1/status", |status| {
            role(status) != "holder"
        })
        .await;
    assert_eq!(
        client.post("/api/v1/lease/unfreeze", &who).await.status,
        200
    );
    client
        .until("a leader", "/api/v1/status", |status| {
            role(status) == "holder"
        })
        .await;
}
