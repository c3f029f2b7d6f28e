//! The replicated key-value map.

use std::sync::Arc;

use super::{changed, changed_if, unchanged};
use crate::sizes::entry_bytes;
use crate::state::State;
use crate::{Applied, Rejection, Value};

fn bytes(value: &[u8]) -> Value {
    Value::Bytes(Some(value.to_vec()))
}

impl State {
    /// A conditional write is redundant unless the key has the expected value.
    pub(super) fn check_value(&self, key: &str, expected: &[u8]) -> Result<(), Rejection> {
        if self.kv_get(key) == Some(expected) {
            Ok(())
        } else {
            Err(Rejection::Redundant)
        }
    }

    pub(super) fn put_kv(&mut self, key: &str, value: &[u8]) -> Applied {
        let known = self.kv.get(key);
        let differs = known.is_none_or(|known| **known != *value);
        if differs {
            self.kv_bytes -= known.map_or(0, |known| entry_bytes(key, known));
            self.kv_bytes += entry_bytes(key, value);
            self.kv.insert(Arc::from(key), Arc::from(value));
        }
        changed_if(differs, bytes(value))
    }

    pub(super) fn put_kv_if_absent(&mut self, key: &str, value: &[u8]) -> Applied {
        if let Some(known) = self.kv.get(key) {
            return unchanged(bytes(known));
        }
        self.put_kv(key, value)
    }

    pub(super) fn delete_kv(&mut self, key: &str) -> Applied {
        match self.kv.remove(key) {
            Some(value) => {
                self.kv_bytes -= entry_bytes(key, &value);
                changed(bytes(&value))
            }
            None => unchanged(Value::Bytes(None)),
        }
    }
}
