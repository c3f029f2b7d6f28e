//! Counts the statements that a lease group sends.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use aedile_clock::{SharedClock, SystemClock};
use async_trait::async_trait;
use tempfile::TempDir;

use super::LIMIT;
use crate::protocol::{Request, Row};
use crate::store::batch::BatchBuilder;
use crate::store::{self, Connector, Session, StoreError};
use crate::{Keeper, LeaseGroup, LeaseName, LeaseOptions};

const LEASES: usize = 100;

type Texts = Arc<Mutex<Vec<String>>>;

struct Listening(Box<dyn Connector>, Texts);

struct ListeningSession(Box<dyn Session>, Texts);

#[async_trait]
impl Connector for Listening {
    async fn connect(&self) -> Result<Box<dyn Session>, StoreError> {
        let session = self.0.connect().await?;
        Ok(Box::new(ListeningSession(session, self.1.clone())))
    }
}

#[async_trait]
impl Session for ListeningSession {
    async fn perform(&mut self, request: &Request) -> Result<Option<Row>, StoreError> {
        self.0.perform(request).await
    }

    async fn announced(&mut self) -> Result<(), StoreError> {
        self.0.announced().await
    }

    fn batch_builder(&self) -> Option<BatchBuilder> {
        self.0.batch_builder()
    }

    async fn rows(&mut self, text: String) -> Result<Vec<(String, Row)>, StoreError> {
        let texts = self.1.lock();
        texts
            .unwrap_or_else(PoisonError::into_inner)
            .push(text.clone());
        self.0.rows(text).await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shedlock_1587_a_hundred_leases_of_one_node_are_renewed_by_one_statement() {
    let directory = TempDir::new().expect("a directory");
    let url = format!("sqlite:{}", directory.path().join("meta.db").display());
    let clock: SharedClock = Arc::new(SystemClock);
    let options = LeaseOptions::new(url, "n").with_ttl(Duration::from_secs(4));
    let all = LeaseOptions {
        name: LeaseName::Named(String::new()),
        ..options.clone()
    };
    let inner = store::connector(&all, "").expect("a connector");
    let texts = Texts::default();
    let listening = Box::new(Listening(inner, texts.clone()));
    let group = LeaseGroup::start_on(options, clock.clone(), listening).expect("a bundle");
    let keepers: Vec<Keeper> = (0..LEASES)
        .map(|number| group.keeper(&format!("l{number}")).expect("a keeper"))
        .collect();
    for keeper in &keepers {
        keeper.set_eligible(Ok(()));
    }
    for keeper in &keepers {
        let mut leadership = keeper.leadership();
        let held = leadership.wait_for(|now| now.holding().is_some());
        let held = clock.timeout(LIMIT, held).await;
        assert!(held.is_ok_and(|held| held.is_ok()), "it leads");
    }
    let taken = |text: &String| text.contains("SET expires_at_ms") && !text.contains("SET holder");
    let renewals = || -> Vec<usize> {
        let texts = texts.lock().unwrap_or_else(PoisonError::into_inner);
        let renewals = texts.iter().filter(|text| taken(text));
        renewals.map(|text| text.matches("'n-").count()).collect()
    };
    let before = renewals().len();
    let began = clock.boot();
    while renewals().len() < before + 4 {
        assert!(clock.boot().since(began) < LIMIT, "they are renewed");
        clock.sleep(Duration::from_millis(50)).await;
    }
    let took = clock.boot().since(began);
    assert_eq!(renewals()[before..before + 4], [LEASES; 4]);
    assert!(
        took >= Duration::from_secs(2),
        "four in four intervals: {took:?}"
    );
    assert!(
        keepers
            .iter()
            .all(|of| of.leadership().borrow().holding().is_some())
    );
    for keeper in keepers {
        keeper.stop().await;
    }
    group.stop().await;
}
