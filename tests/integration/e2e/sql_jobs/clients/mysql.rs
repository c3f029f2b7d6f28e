//! Beside `mariadb`, on MariaDB or MySQL.

use aedile_tests_support::databases::{Database, Kind};

use super::Outcome::{Clean, Error, Warning};
use super::{Case, Client, Target, compare, one_by_one, together};

const SCHEMA: &str = "
    CREATE TABLE orders (id INT PRIMARY KEY, shop INT, placed DATETIME);
    INSERT INTO orders VALUES (1, 1, '2020-01-01 00:00'), (2, 1, '2020-01-01 06:00'), (3, 2, '2020-01-02');
    CREATE TABLE notes (note VARCHAR(30));
    CREATE TABLE narrow (note VARCHAR(3)) ENGINE = MyISAM;
    CREATE TABLE events (day INT) PARTITION BY RANGE (day)
        (PARTITION old VALUES LESS THAN (10), PARTITION new VALUES LESS THAN (20));
    CREATE PROCEDURE sweep() DELETE FROM orders WHERE shop = 1";

const CUT: &str = "INSERT IGNORE INTO narrow VALUES ('a'), ('too long')";
const COUNTED: &[&str] = &[
    "DELETE FROM orders WHERE shop = 1",
    "INSERT INTO notes VALUES (ROW_COUNT())",
];
const TEMPORARY: &[&str] = &[
    "CREATE TEMPORARY TABLE counts AS SELECT shop, count(*) n FROM orders GROUP BY shop",
    "INSERT INTO notes SELECT n FROM counts ORDER BY n",
];

fn cases(version: &str) -> Vec<Case> {
    let temporary = if version.contains("MariaDB") {
        together(TEMPORARY)
    } else {
        together(TEMPORARY).except("A temporary table", Error)
    };
    vec![
        together(&[
            "SET @shop = 1",
            "DELETE FROM orders WHERE shop = @shop ORDER BY id LIMIT 1;",
        ]),
        together(&["CALL sweep()"]),
        together(COUNTED),
        together(&[
            "DELETE FROM orders",
            "INSERT INTO notes VALUES (REPEAT('x', 99))",
        ])
        .gives(Error),
        together(&[CUT, "DELETE FROM orders"]).gives(Warning),
        together(&[
            "DELETE FROM orders WHERE shop = 1",
            "SET @n = CAST('1x' AS SIGNED)",
        ])
        .gives(Warning),
        together(&["DELETE FROM orders WHERE placed < FROM_UNIXTIME(1577836800)"])
            .with("timezone=%2B09:00"),
        together(&["INSERT INTO notes VALUES ('a' = 'A')"]).with("collation=utf8mb4_bin"),
        temporary,
        one_by_one(TEMPORARY),
        one_by_one(&[
            "OPTIMIZE TABLE narrow",
            "ANALYZE TABLE orders",
            "CHECK TABLE orders",
        ]),
        one_by_one(&["ALTER TABLE events DROP PARTITION old", "TRUNCATE orders"]),
        one_by_one(&[
            "CREATE TABLE next LIKE orders",
            "RENAME TABLE orders TO last, next TO orders",
        ]),
        one_by_one(&["DROP TABLE IF EXISTS missing"]).gives(Warning),
        one_by_one(&[CUT]).gives(Warning),
        one_by_one(&["SET TRANSACTION READ ONLY", "DELETE FROM orders"]).gives(Error),
        one_by_one(COUNTED).except("`ROW_COUNT()`", Clean),
        together(&[
            "UPDATE orders SET shop = 1",
            "INSERT INTO notes VALUES (ROW_COUNT())",
        ])
        .except("`ROW_COUNT()`", Clean),
        together(&["TRUNCATE orders"]).except("DDL in a transaction", Error),
        together(&["DELETE FROM notes; DELETE FROM orders"])
            .except("Several statements in one string", Error),
        one_by_one(&["LOCK TABLES orders WRITE", "DELETE FROM orders"]).except("`BEGIN`", Error),
        one_by_one(&["/*!40000 TRUNCATE orders */"]).except("A statement that starts with", Error),
        one_by_one(&["OPTIMIZE TABLE missing"]).except("A failure that is reported as", Error),
        one_by_one(&["CREATE TABLE position (n INT)"]).except("A function's name", Error),
        one_by_one(&["ALTER TABLE orders ADD paid BOOL"])
            .beside("SELECT * FROM orders")
            .except("A wait for a lock", Error),
    ]
}

#[tokio::test]
#[ignore = "needs MariaDB"]
async fn a_job_does_what_mariadb_does() {
    let client = Client::Mariadb;
    let mut databases = vec![Database::create(Kind::Mariadb).await.unwrap()];
    let version = client.ask(&databases[0].url(), &["SELECT VERSION()"]);
    let mut pairs = Vec::new();
    for case in cases(&version) {
        let mut prepare = async || {
            let database = Database::create(Kind::Mariadb).await.unwrap();
            let admin = database.url();
            client.ask(&admin, &[SCHEMA]);
            let login = database.role(&["ALL ON *"]).await.unwrap();
            databases.push(database);
            let separator = if login.contains('?') { '&' } else { '?' };
            let url = format!("{login}{separator}{}", case.parameters);
            Target { admin, url }
        };
        pairs.push((case, [prepare().await, prepare().await]));
    }
    compare(client, &pairs).await;
}
