//! Optional outside services that the runtime uses.

use std::time::Duration;

use aedile_state::State;

use crate::backend::http::{HttpAccess, Outbound};
use crate::backend::picomq::PicomqApi;
use crate::model::options::Builtin;

/// Optional outside services. The default has none.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Services {
    /// Where to send trims and deletes by name. Without it, trims are appended to the log: see
    /// [`LOG_TRIM_WARNING`].
    pub picomq: Option<PicomqApi>,
    /// The origins that plugins may call.
    pub http: HttpAccess,
    /// How old an incomplete multipart upload must be before it can be aborted. `None` means
    /// 24 hours.
    pub upload_grace: Option<Duration>,
    /// How long a version must have been noncurrent before it can be purged. There is no
    /// default: with `None`, nothing is purged.
    pub version_grace: Option<Duration>,
    /// Set in dry runs that may lack the nodes' settings, where an absent one is no error.
    pub(crate) assume_configured: bool,
    /// Built-in modules that are loaded only for a revision that configures them; their own
    /// settings are ignored. Such a revision has a `version`. One without it depends on the
    /// node's configuration, so that a plugin disabled there stays stopped.
    pub standby: Vec<Builtin>,
}

/// The consequence of trimming without [`Services::picomq`].
pub const LOG_TRIM_WARNING: &str = "trims go to the log, which a stream's PicoMQ node does not \
    notice: until it restarts, reads below the new start can fail with HTTP 400 and an internal \
    error; set --picomq-url to trim through PicoMQ";

impl Services {
    /// Describes each entry of [`Services::http`] that names a protected address or an
    /// unreadable secret. Reads files, but sends nothing.
    pub fn http_warnings(&self, state: &State) -> Vec<String> {
        self.outbound(state).warnings()
    }

    pub(crate) fn outbound(&self, state: &State) -> Outbound<'_> {
        Outbound::new(&self.http, self.picomq.as_ref().map(PicomqApi::url), state)
    }

    /// These services for a preflight check or a plugin test, which need not run on a node.
    pub(crate) fn assuming_configured(mut self) -> Self {
        self.assume_configured = true;
        self
    }
}
