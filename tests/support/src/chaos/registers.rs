//! Two registers that plugins increment, and checks for stale or lost writes in the log.

use aedile_state::{Command, Outcome};

use crate::operator::Module;

/// The register deployed with `--fenced`. Its writes commit only during the writer's term.
pub const FENCED: &str = "register";
/// The register deployed without `--fenced`.
pub const UNFENCED: &str = "counter";

/// A plugin that reads its register and writes back the incremented value with the current
/// epoch.
pub fn module(name: &str) -> Module {
    let key = key(name);
    let text = format!(
        r#"(import "aedile:maintenance/job@0.1.0" "epoch" (func $epoch (result i64)))
(import "aedile:maintenance/state@0.1.0" "kv-get" (func $get (param i32 i32 i32)))
(import "aedile:maintenance/commands@0.1.0" "put-kv" (func $put (param i32 i32 i32)))
(memory (export "memory") 4)
(data (i32.const 0) "{key}")
(func (export "aedile:maintenance/maintenance@0.1.0#tick") (result i32)
    (i64.store (i32.const 512) (call $epoch))
    (i64.store (i32.const 520) (i64.const 1))
    (call $get (i32.const 0) (i32.const {length}) (i32.const 640))
    (if (i32.load8_u (i32.const 640)) (then
        (i64.store (i32.const 520)
            (i64.add (i64.const 1) (i64.load offset=8 (i32.load (i32.const 644)))))))
    (i32.store (i32.const 768) (i32.const 0))
    (i32.store (i32.const 772) (i32.const {length}))
    (i32.store (i32.const 776) (i32.const 512))
    (i32.store (i32.const 780) (i32.const 16))
    (call $put (i32.const 768) (i32.const 1) (i32.const 656))
    (i32.const 1024))"#,
        length = key.len(),
    );
    Module::of(name, "0.1.0", &["state", "commands.put-kv"], &text)
}

fn key(name: &str) -> String {
    format!("aedile/kv/{name}/value")
}

/// A write to a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write {
    /// The epoch of the term in which it was made.
    pub epoch: u64,
    /// The value.
    pub count: u64,
}

/// The result of checking a register's writes in log order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The total number of writes.
    pub writes: usize,
    /// Writes from an earlier term that follow a write from a later term.
    pub stale: usize,
    /// Lost updates: writes of a value that the register had already reached.
    pub lost: usize,
}

/// Counts a register's stale writes and lost updates.
pub fn judge(writes: &[Write]) -> Found {
    let mut found = Found {
        writes: writes.len(),
        ..Found::default()
    };
    let (mut epoch, mut count) = (0, 0);
    for write in writes {
        found.stale += usize::from(write.epoch < epoch);
        found.lost += usize::from(write.count <= count);
        epoch = epoch.max(write.epoch);
        count = count.max(write.count);
    }
    found
}

/// The writes of a register among the commands of a log.
pub fn writes<'a>(
    name: &str,
    commands: impl IntoIterator<Item = &'a (Command, Outcome)>,
) -> Vec<Write> {
    let wanted = key(name);
    let number = |bytes: &[u8]| bytes.try_into().map(u64::from_le_bytes).ok();
    commands
        .into_iter()
        .filter_map(|(command, _)| match command {
            Command::PutKv { key, value } if *key == wanted => {
                let (epoch, count) = value.split_at_checked(8)?;
                Some(Write {
                    epoch: number(epoch)?,
                    count: number(count)?,
                })
            }
            _ => None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn anomalies_are_distinguished_from_takeovers() {
        let of = |writes: &[(u64, u64)]| {
            let write = |&(epoch, count): &(u64, u64)| Write { epoch, count };
            let found = judge(&writes.iter().map(write).collect::<Vec<_>>());
            (found.stale, found.lost)
        };
        assert_eq!(of(&[(1, 1), (1, 2), (3, 3), (3, 4)]), (0, 0));
        assert_eq!(of(&[(1, 1), (2, 2), (1, 3)]), (1, 0));
        assert_eq!(of(&[(1, 1), (2, 2), (1, 2), (2, 3)]), (1, 1));
        assert_eq!(of(&[(1, 1), (1, 1)]), (0, 1));
    }
}
