//! A sequential reader for little-endian fields.

/// Why a row or a snapshot cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undecodable {
    /// The first byte is not 0.
    #[error("version {0}")]
    UnsupportedVersion(u8),
    /// No command has this type.
    #[error("command type {0}")]
    UnknownCommand(u8),
    /// The payload is truncated, has trailing bytes or contains an out-of-range value.
    #[error("corrupt: {0}")]
    Corrupt(&'static str),
    /// The snapshot is not the canonical encoding of its state: a list is out of order or
    /// contains duplicates.
    #[error("not canonical")]
    NotCanonical,
}

type Read<T> = Result<T, Undecodable>;

/// The unread remainder of a payload.
pub(crate) struct Bytes<'a>(&'a [u8]);

impl<'a> Bytes<'a> {
    /// Checks that the version byte is 0 and returns a reader for the rest.
    pub(crate) fn after_version(payload: &'a [u8]) -> Read<Self> {
        let mut bytes = Self(payload);
        match bytes.u8()? {
            0 => Ok(bytes),
            other => Err(Undecodable::UnsupportedVersion(other)),
        }
    }

    fn take(&mut self, length: u64) -> Read<&'a [u8]> {
        if length > self.0.len() as u64 {
            return Err(Undecodable::Corrupt("cut short"));
        }
        let (taken, rest) = self.0.split_at(length as usize);
        self.0 = rest;
        Ok(taken)
    }

    fn number<const N: usize>(&mut self) -> Read<[u8; N]> {
        let mut number = [0; N];
        number.copy_from_slice(self.take(N as u64)?);
        Ok(number)
    }

    pub(crate) fn u8(&mut self) -> Read<u8> {
        Ok(u8::from_le_bytes(self.number()?))
    }

    pub(crate) fn u32(&mut self) -> Read<u32> {
        Ok(u32::from_le_bytes(self.number()?))
    }

    pub(crate) fn i32(&mut self) -> Read<i32> {
        Ok(i32::from_le_bytes(self.number()?))
    }

    pub(crate) fn u64(&mut self) -> Read<u64> {
        Ok(u64::from_le_bytes(self.number()?))
    }

    pub(crate) fn i64(&mut self) -> Read<i64> {
        Ok(i64::from_le_bytes(self.number()?))
    }

    pub(crate) fn blob(&mut self) -> Read<Vec<u8>> {
        let length = self.u32()?;
        Ok(self.take(length.into())?.to_vec())
    }

    pub(crate) fn text(&mut self) -> Read<String> {
        String::from_utf8(self.blob()?).map_err(|_| Undecodable::Corrupt("not UTF-8"))
    }

    /// Reads `count` items, without preallocating for the declared count.
    pub(crate) fn items<T>(
        &mut self,
        count: u64,
        item: impl Fn(&mut Self) -> Read<T>,
    ) -> Read<Vec<T>> {
        let mut items = Vec::new();
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }

    /// Reads a list with a `u32` length prefix.
    pub(crate) fn short_list<T>(&mut self, item: impl Fn(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        let count = self.u32()?;
        self.items(count.into(), item)
    }

    /// Reads a list with a `u64` length prefix.
    pub(crate) fn long_list<T>(&mut self, item: impl Fn(&mut Self) -> Read<T>) -> Read<Vec<T>> {
        let count = self.u64()?;
        self.items(count, item)
    }

    pub(crate) fn end(&self) -> Read<()> {
        match self.0 {
            [] => Ok(()),
            _ => Err(Undecodable::Corrupt("trailing bytes")),
        }
    }
}
