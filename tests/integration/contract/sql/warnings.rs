//! A server's warnings are counted once each, by their code.

use aedile_tests_support::for_each_server;

use super::*;

for_each_server!(warnings_are_counted_without_their_text);

async fn warnings_are_counted_without_their_text(kind: Kind) {
    const COUNT: u64 = 2000;
    let (warns, code) = match kind {
        Kind::Mariadb => ("SELECT SUM(CAST(n AS SIGNED)) FROM many", "1292"),
        _ => (
            "DO $$BEGIN FOR n IN 1..2000 LOOP RAISE WARNING 'secret'; RAISE NOTICE 'x'; END LOOP; END$$",
            "01000",
        ),
    };
    let mut app = App::new(kind).await;
    let rows = vec!["('secret')"; COUNT as usize].join(", ");
    app.run(&format!(
        "CREATE TABLE many (n VARCHAR(9)); INSERT INTO many VALUES {rows}"
    ))
    .await;
    let mut tick = app.tick();
    let total = |tick: &Tick| tick.session.warnings().unwrap().total();
    // Neither the host's own statements nor an error count.
    assert_eq!(tick.add_once("a").await, Ok(true));
    fails(
        tick.autocommit("DELETE FROM missing").await,
        ErrorKind::Statement,
    );
    tick.query("SELECT 1").await.unwrap();
    assert_eq!(total(&tick), 0);

    tick.claim("b").await.unwrap();
    tick.execute(warns).await.unwrap();
    tick.execute("SELECT 1").await.unwrap();
    tick.commit().await.unwrap();
    assert_eq!(total(&tick), COUNT);
    tick.autocommit(warns).await.unwrap();
    assert_eq!(total(&tick), 2 * COUNT);
    let shown = tick.session.warnings().unwrap().to_string();
    assert!(shown.contains(code) && !shown.contains("secret"), "{shown}");
}
