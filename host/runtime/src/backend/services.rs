//! Optional outside services that the runtime uses.

use crate::backend::picomq::PicomqApi;
use crate::model::options::Builtin;

/// Optional outside services. The default has none.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Services {
    /// Where to send trims. Without it they are appended to the log: see [`LOG_TRIM_WARNING`].
    pub picomq: Option<PicomqApi>,
    /// Built-in modules that are loaded only for a revision that configures them; their own
    /// settings are ignored. Such a revision has a `version`. One without it depends on the
    /// node's configuration, so that a plugin disabled there stays stopped.
    pub standby: Vec<Builtin>,
}

/// The consequence of trimming without [`Services::picomq`].
pub const LOG_TRIM_WARNING: &str = "trims go to the log, which a stream's PicoMQ node does not \
    notice: until it restarts, reads below the new start can fail with HTTP 400 and an internal \
    error; set --picomq-url to trim through PicoMQ";

/// How trims are carried out.
#[derive(Clone, Debug)]
pub(crate) enum TrimRoute {
    Log,
    Api(PicomqApi),
    /// A dry run of `Api`: the same checks of the catalog, and no requests.
    SimulatedApi,
}

impl Services {
    pub(crate) fn trim_route(&self) -> TrimRoute {
        self.picomq.clone().map_or(TrimRoute::Log, TrimRoute::Api)
    }
}

impl TrimRoute {
    /// The equivalent for a dry run.
    pub(crate) fn simulated(&self) -> Self {
        match self {
            Self::Log => Self::Log,
            Self::Api(_) | Self::SimulatedApi => Self::SimulatedApi,
        }
    }
}
