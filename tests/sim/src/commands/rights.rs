//! The rights that the operator grants to [`Plugin::Deployed`](super::Plugin::Deployed), and revokes.

use aedile_ops::Grants;

/// The keys that the probe tries to write, and the streams that it tries to create.
pub(super) const KEY_PREFIX: &str = "aedile/kv/shared/";
pub(super) const STREAM_PREFIX: &str = "/shared/";
/// Every deploy grants this, so that revoking [`STREAM_PREFIX`] does not stop the probe.
pub(super) const OTHER_STREAMS: &str = "records.append:/other/";
/// The function that version [`NEEDS_FUNCTION`] requests. A new plugin has it.
pub(super) const FUNCTION: &str = "metrics";
pub(super) const NEEDS_FUNCTION: u8 = 2;

/// One kind of right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// A function of the host.
    Function,
    /// A prefix of keys.
    Keys,
    /// A prefix of streams to append to.
    Streams,
}

impl Right {
    pub(super) const ALL: [Self; 3] = [Self::Function, Self::Keys, Self::Streams];

    pub(super) fn grants(self) -> Grants {
        Grants::new(vec![self.argument()], Vec::new())
    }

    /// The prefix without its last slash.
    pub(super) fn near_miss(self) -> Grants {
        Grants::new(
            vec![self.argument().trim_end_matches('/').to_owned()],
            Vec::new(),
        )
    }

    fn argument(self) -> String {
        match self {
            Self::Function => FUNCTION.to_owned(),
            Self::Keys => format!("kv-prefix={KEY_PREFIX}"),
            Self::Streams => format!("records.append:{STREAM_PREFIX}"),
        }
    }
}

/// Which rights a version has, by [`Right`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rights([bool; 3]);

impl Rights {
    /// Those of a new plugin.
    pub(super) const INITIAL: Self = Self([true, false, false]);

    /// What a tick has found to work. That it ran shows that it had its functions.
    pub(super) fn observed(bits: u8) -> Self {
        Self([true, bits & 1 != 0, bits & 2 != 0])
    }

    pub(super) fn has(self, right: Right) -> bool {
        self.0[right as usize]
    }

    pub(super) fn set(&mut self, right: Right, has: bool) {
        self.0[right as usize] = has;
    }

    /// Those that `limit` has too.
    pub(super) fn within(self, limit: Self) -> Self {
        Self(Right::ALL.map(|right| self.has(right) && limit.has(right)))
    }
}
