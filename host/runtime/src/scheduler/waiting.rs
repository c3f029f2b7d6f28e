//! Carries a wait from the tick that has met it to the tick that ends it.

use std::time::Duration;

use aedile_app_db::Turn;
use aedile_clock::{BootInstant, doubled};
use aedile_control::model::wait::{Wait, WaitCause};

/// The delay before a tick is repeated. It doubles up to the second value.
const FIRST_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(15);
/// A tick that queues for a connection is repeated this often, in case the entry has changed.
const QUEUE_LIMIT: Duration = Duration::from_secs(60);

/// The wait of a plugin's due run.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) wait: Wait,
    /// The earlier ticks in a row that have ended in such a wait.
    repeats: u32,
    until: BootInstant,
    /// Its place in the queue for a connection. Once granted, it must be used or dropped promptly.
    turn: Option<Turn>,
}

impl Waiting {
    /// The wait in which a tick has ended at `now`.
    pub(super) fn new(
        wait: Wait,
        earlier: Option<&Self>,
        turn: Option<Turn>,
        now: BootInstant,
    ) -> Self {
        let earlier = earlier.filter(|earlier| earlier.wait.cause == wait.cause);
        let repeats = earlier.map_or(0, |earlier| earlier.repeats.saturating_add(1));
        let turn = turn.filter(|_| wait.cause == WaitCause::Connection);
        let delay = match turn {
            Some(_) => QUEUE_LIMIT,
            None => doubled(FIRST_DELAY, repeats).min(MAX_DELAY),
        };
        Self {
            wait,
            repeats,
            until: now + delay,
            turn,
        }
    }

    /// When to tick again.
    pub(super) fn ends(&self) -> BootInstant {
        match &self.turn {
            Some(turn) if turn.is_granted() => BootInstant::default(),
            _ => self.until,
        }
    }

    /// Completes when a connection is free for it.
    pub(super) async fn granted(&mut self) {
        match &mut self.turn {
            Some(turn) => turn.granted().await,
            None => std::future::pending().await,
        }
    }

    /// Gives the place in the queue to the next tick.
    pub(super) fn take_turn(&mut self) -> Option<Turn> {
        self.turn.take()
    }

    /// Whether the history gets an entry. A queue for connections is routine.
    pub(super) fn is_news(&self) -> bool {
        self.repeats == 0 && self.wait.cause != WaitCause::Connection
    }
}
