//! A job on the schema of Django and django-post-office, beside Django's own delete.

use aedile_tests_support::databases::{Database, Kind};
use aedile_tests_support::tools;
use serde_json::{Value, json};

use super::fixture::Fixture;

const SITE: &str = "tests/integration/e2e/row_ttl/django_site.py";

/// Runs a command of the site, and returns its output.
fn site(database: &Database, command: &str) -> String {
    let mut python = tools::packaged("django", "python");
    python.arg("-B").arg(tools::root().join(SITE));
    tools::passes(python.args([&database.url(), command]))
}

async fn the_tables_equal_what_django_leaves(kind: Kind) {
    let (mut fixture, twin) = (
        Fixture::new(kind).await,
        Database::create(kind).await.unwrap(),
    );
    site(&fixture.app, "create");
    site(&twin, "create");
    let before = site(&fixture.app, "dump");
    site(&twin, "delete");

    for (table, column) in [
        ("post_office_email", "created"),
        ("auth_user", "last_login"),
    ] {
        let mut job = json!({"table": table, "column": column});
        let preview = fixture.preview(&job).await;
        let (_, advice) = preview.split_once("set children = ").expect(&preview);
        let setting = advice.split(';').next().unwrap();
        job["children"] = serde_json::from_str::<Value>(setting).unwrap();
        assert!(fixture.expire(&job).await > 100);
    }
    let after = site(&fixture.app, "dump");
    assert_eq!(after, site(&twin, "dump"));
    assert!(after.len() < before.len() && after.contains("post_office_log"));
}

#[tokio::test]
#[ignore = "needs Django"]
async fn on_sqlite() {
    the_tables_equal_what_django_leaves(Kind::Sqlite).await;
}

#[tokio::test]
#[ignore = "needs Django and PostgreSQL"]
async fn on_postgres() {
    the_tables_equal_what_django_leaves(Kind::Postgres).await;
}

#[tokio::test]
#[ignore = "needs Django and MariaDB"]
async fn on_mariadb() {
    the_tables_equal_what_django_leaves(Kind::Mariadb).await;
}
