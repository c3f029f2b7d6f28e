//! What a pass checks: the objects of the catalog, and the parts of its composites.

use aedile_plugin::{Host, HostError, Object, ObjectId};

use crate::composite;
use crate::records::Mismatch;

/// Something that must be in storage.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Subject {
    pub(crate) id: ObjectId,
    kind: Kind,
}

#[derive(Debug, Clone, Copy)]
enum Kind {
    /// An object with this committed size.
    Plain(u64),
    /// A composite. Its committed size is that of its parts.
    Composite(u64),
    /// A part of this composite. The catalog has no size for it.
    Part(ObjectId),
}

impl Subject {
    pub(crate) fn object(object: &Object) -> Self {
        let kind = if object.composite {
            Kind::Composite(object.size)
        } else {
            Kind::Plain(object.size)
        };
        Self {
            id: object.id,
            kind,
        }
    }

    pub(crate) fn part(id: ObjectId, composite: ObjectId) -> Self {
        let kind = Kind::Part(composite);
        Self { id, kind }
    }

    /// The subject of a finding, if the catalog still needs it.
    pub(crate) fn find(host: &impl Host, id: ObjectId, part_of: Option<ObjectId>) -> Option<Self> {
        let object = host.object(part_of.unwrap_or(id))?;
        Some(part_of.map_or_else(|| Self::object(&object), |of| Self::part(id, of)))
    }

    pub(crate) fn committed(self) -> u64 {
        match self.kind {
            Kind::Plain(size) | Kind::Composite(size) => size,
            Kind::Part(_) => 0,
        }
    }

    pub(crate) fn part_of(self) -> Option<ObjectId> {
        match self.kind {
            Kind::Part(composite) => Some(composite),
            _ => None,
        }
    }

    /// Looks the subject up in storage. If it is intact, returns its parts.
    pub(crate) fn look_up(
        self,
        host: &impl Host,
    ) -> Result<Result<Vec<ObjectId>, Mismatch>, HostError> {
        let Some(stored) = host.head(self.id)? else {
            return Ok(Err(Mismatch::Missing));
        };
        Ok(match self.kind {
            Kind::Plain(size) if stored.size == size => Ok(Vec::new()),
            Kind::Part(_) if stored.size > 0 => Ok(Vec::new()),
            Kind::Composite(_) if stored.size > 0 => {
                composite::parts(host, self.id)?.ok_or(Mismatch::Links)
            }
            _ => Err(Mismatch::Size(stored.size)),
        })
    }
}
