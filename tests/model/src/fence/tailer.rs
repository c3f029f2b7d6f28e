//! Models how a node reads the log, following `host/log/src/applier.rs` and `selfcheck.rs`.

use super::database::{Database, Row};

/// A node's view of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Tailer {
    /// The applied rows, in order. The length is the applied index.
    pub view: Vec<Row>,
    /// Whether the last row was applied from the log rather than installed from a snapshot.
    pub applied: bool,
    /// The index of the newest snapshot seen.
    pub seen: usize,
    /// The index of the newest snapshot installed or compared with the view.
    pub compared: usize,
    /// Whether the tailer has stopped because the log was rolled back or a snapshot
    /// contradicted its view.
    pub stopped: bool,
}

impl Tailer {
    /// Polls the database, in a single statement.
    pub fn look(&mut self, database: &Database) {
        let (applied, snapshot) = (self.view.len(), database.covered());
        if snapshot < self.seen {
            self.stopped = true;
            return;
        }
        self.seen = snapshot;
        let found = database.rows.get(&applied);
        let same = match (found, self.applied) {
            (Some(found), true) => self.view.last() == Some(found),
            (Some(_), false) => snapshot <= applied,
            (None, _) => false,
        };
        let differs = found.is_some() && !same;
        if (snapshot > applied && !same) || (snapshot == applied && differs) {
            self.install(database);
        } else if snapshot < applied && !same {
            self.stopped = true;
        } else {
            self.follow(database);
            self.compare(database);
        }
    }

    /// Stops the tailer if a snapshot at an already applied index differs from the view.
    fn compare(&mut self, database: &Database) {
        let own = self.view.get(..self.seen);
        if self.seen > self.compared && own.is_some() {
            self.compared = self.seen;
            self.stopped |= database.snapshot.as_deref() != own;
        }
    }

    /// Polls the database without consistency checks, as PicoMQ's tailer does.
    pub fn trust(&mut self, database: &Database) {
        self.follow(database);
    }

    /// Applies the next rows, or installs the snapshot if they have been truncated.
    fn follow(&mut self, database: &Database) {
        let next = self.view.len() + 1;
        let later = database.rows.range(next..).next();
        if later.is_some_and(|(index, _)| *index != next) {
            if database.covered() >= next {
                self.install(database);
            }
            return;
        }
        while let Some(row) = database.rows.get(&(self.view.len() + 1)) {
            self.view.push(*row);
            self.applied = true;
        }
    }

    fn install(&mut self, database: &Database) {
        if let Some(snapshot) = &database.snapshot
            && snapshot.len() >= self.view.len()
        {
            self.view.clone_from(snapshot);
            self.applied = false;
            self.seen = snapshot.len();
            self.compared = snapshot.len();
        }
    }
}
