//! The `nodes` interface.

use super::reply::{Returned, sanitized};
use crate::bindings::generated::aedile::maintenance::nodes::{Host, NodeStatus};
use crate::run::context::Context;
use crate::run::page::page_len;

impl Host for Context {
    fn status(&mut self, after: Option<i32>, limit: u32) -> Returned<Vec<NodeStatus>> {
        let limit = page_len(limit);
        let page = self.read("nodes.status", |host| host.node_status(after, limit))?;
        self.fit(page.map_err(sanitized), limit, |_| 0)
    }
}
