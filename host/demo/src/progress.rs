//! What the demo reports while it plays.

use std::fmt::Debug;
use std::time::Duration;

/// The values in the status line.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StatusLine {
    /// Holder of the lease; empty if nobody holds it.
    pub holder: String,
    /// Its epoch.
    pub epoch: u64,
    /// Time until the lease expires.
    pub left: Duration,
    /// How long the lease lasts.
    pub ttl: Duration,
    /// Marks in the destroyed queue.
    pub marks: u64,
    /// Reservations.
    pub reservations: u64,
    /// Live objects.
    pub live: u64,
}

/// Shows the demo's progress.
pub trait Progress: Debug {
    /// Shows a neutral event.
    fn event(&mut self, text: &str);
    /// Shows a success.
    fn good(&mut self, text: &str);
    /// Shows an action taken by the driver.
    fn action(&mut self, text: &str);
    /// Shows a failure.
    fn bad(&mut self, text: &str);
    /// Updates the status line.
    fn update(&mut self, status: &StatusLine);
    /// Erases the status line.
    fn clear(&mut self);
}
