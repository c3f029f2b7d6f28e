use super::*;

const MINUTE: i64 = 60_000;
const YEAR: i64 = 365 * 24 * 60 * MINUTE;

/// One node and its database.
struct Node {
    guard: ClockGuard,
    clocks: Reading,
    state: State,
}

impl Node {
    fn new() -> Self {
        let now = 1_800_000_000_000;
        let mut node = Self {
            guard: ClockGuard::default(),
            clocks: Reading {
                database: now,
                boot: 5000,
                wall: now,
            },
            state: State::new(),
        };
        assert_eq!(node.after(0), None);
        node
    }

    /// Let time pass on all clocks; the jump that the node then sees.
    fn after(&mut self, ms: i64) -> Option<i64> {
        self.clocks.database += ms;
        self.clocks.boot += ms;
        self.clocks.wall += ms;
        lock(&self.guard.0).observe(self.clocks, &self.state);
        self.guard.jump().map(|jump| jump.by_ms)
    }

    /// Step the clock of a machine that runs both node and database.
    fn step_both(&mut self, ms: i64) {
        self.clocks.database += ms;
        self.clocks.wall += ms;
    }

    fn reboot(&mut self) {
        self.guard = ClockGuard::default();
        self.clocks.boot = 0;
    }

    /// Update the record as a leader does; whether that wrote anything.
    fn record(&mut self) -> bool {
        let command = self.guard.record(&self.state);
        command.is_some_and(|command| self.state.apply(&command).is_ok())
    }

    fn accept(&mut self) {
        let accepted = Accepted {
            who: String::new(),
            why: String::new(),
            at_ms: self.clocks.database,
            skew_ms: self.clocks.database - self.clocks.wall,
            jump: read(&self.state, JUMP_KEY),
        };
        self.state
            .apply(&put(ACCEPTED_KEY, &accepted))
            .expect("applied");
    }
}

#[test]
fn a_jump_in_either_direction_lasts_until_the_clock_returns() {
    for by in [YEAR, -YEAR, MINUTE + 1, -MINUTE - 1] {
        let mut node = Node::new();
        node.clocks.database += by;
        assert_eq!(node.after(1000), Some(by));
        assert_eq!(node.after(YEAR), Some(by));
        node.clocks.database -= by;
        assert_eq!(node.after(1000), None);
    }
}

#[test]
fn downtime_drift_and_the_nodes_own_wall_clock_pause_nothing() {
    let mut node = Node::new();
    assert_eq!(node.after(YEAR), None, "suspended");
    node.reboot();
    assert_eq!(node.after(YEAR), None, "stopped");
    node.clocks.wall -= YEAR;
    for _ in 0..10_000 {
        node.clocks.database += 30;
        assert_eq!(node.after(MINUTE), None);
    }
    assert!(!node.record());
}

#[test]
fn small_steps_add_up_to_a_jump() {
    let mut node = Node::new();
    node.clocks.database += 40_000;
    assert_eq!(node.after(1000), None);
    node.clocks.database += 40_000;
    assert!(node.after(1000).is_some());
}

#[test]
fn a_starting_node_compares_the_database_with_its_wall_clock() {
    let mut node = Node::new();
    node.reboot();
    node.clocks.database += YEAR;
    assert_eq!(node.after(0), Some(YEAR));
    assert!(!node.record(), "this node may be the one that is wrong");
    node.clocks.wall += YEAR - SKEW_MS;
    assert_eq!(node.after(0), None);
}

#[test]
fn a_recorded_jump_survives_a_restart() {
    for returns_while_down in [false, true] {
        let mut node = Node::new();
        node.step_both(YEAR);
        assert_eq!(node.after(1000), Some(YEAR));
        assert!(node.record());
        node.reboot();
        assert_eq!(node.after(10 * MINUTE), Some(YEAR));
        assert!(!node.record());
        if returns_while_down {
            node.reboot();
        }
        node.step_both(-YEAR);
        assert_eq!(node.after(1000), None);
        assert!(node.record());
        assert_eq!(node.state.kv_get(JUMP_KEY), None);
    }
}

#[test]
fn an_acceptance_covers_one_jump() {
    for restarts in [false, true] {
        let mut node = Node::new();
        node.clocks.database += YEAR;
        assert_eq!(node.after(1000), Some(YEAR));
        assert!(node.record());
        node.accept();
        if restarts {
            node.reboot();
        }
        assert_eq!(node.after(60 * MINUTE), None);
        node.clocks.database += YEAR;
        assert_eq!(node.after(1000), Some(YEAR));
        node.reboot();
        assert!(node.after(1000).is_some());
    }
}
