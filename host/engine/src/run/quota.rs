//! Memory and table limits.

use wasmtime::ResourceLimiter;

use super::abort::AbortReason;
use crate::limits::{LimitName, Limits};

/// Maximum core instances, memories and tables per tick, well above any legitimate need.
const MAX_INSTANCES: usize = 1000;

/// A tick's memory and table usage, and its limits.
#[derive(Debug)]
pub(crate) struct Quota {
    memory: usize,
    memory_limit: usize,
    /// Largest sum of memories, in bytes.
    pub(crate) peak: usize,
    elements: usize,
    element_limit: usize,
}

impl Quota {
    pub(crate) fn new(limits: &Limits) -> Self {
        Self {
            memory: 0,
            memory_limit: limits.memory,
            peak: 0,
            elements: 0,
            element_limit: limits.table_elements,
        }
    }
}

/// The sum after growing, unless it exceeds the limit.
fn grown(sum: usize, current: usize, desired: usize, limit: usize) -> Option<usize> {
    sum.checked_add(desired.saturating_sub(current))
        .filter(|sum| *sum <= limit)
}

// An error ends the tick and names the limit. `Ok(false)` would show the plugin a failed
// allocation, which most turn into an uninformative trap.
impl ResourceLimiter for Quota {
    fn memory_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        if maximum.is_some_and(|maximum| desired > maximum) {
            return Ok(false);
        }
        match grown(self.memory, current, desired, self.memory_limit) {
            Some(sum) => {
                self.memory = sum;
                self.peak = self.peak.max(sum);
                Ok(true)
            }
            None => Err(AbortReason::Limit(
                LimitName::Memory,
                format!(
                    "the plugin tried to grow a memory from {current} to {desired} bytes; the total limit is {}",
                    self.memory_limit
                ),
            )
            .into()),
        }
    }

    fn table_growing(
        &mut self,
        current: usize,
        desired: usize,
        maximum: Option<usize>,
    ) -> wasmtime::Result<bool> {
        if maximum.is_some_and(|maximum| desired > maximum) {
            return Ok(false);
        }
        match grown(self.elements, current, desired, self.element_limit) {
            Some(sum) => {
                self.elements = sum;
                Ok(true)
            }
            None => Err(AbortReason::Limit(
                LimitName::TableElements,
                format!(
                    "the plugin tried to grow a table from {current} to {desired} elements; the total limit is {}",
                    self.element_limit
                ),
            )
            .into()),
        }
    }

    fn instances(&self) -> usize {
        MAX_INSTANCES
    }

    fn tables(&self) -> usize {
        MAX_INSTANCES
    }

    fn memories(&self) -> usize {
        MAX_INSTANCES
    }
}
