//! Decodes Kafka's flexible encoding from untrusted bytes.
//!
//! An array may only have as many elements as the remaining bytes can contain. An invalid length
//! therefore cannot make the process allocate much more memory than it has received. Nothing here
//! panics.

use bytes::{Buf, Bytes};
use uuid::Uuid;

/// The received bytes do not follow the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{what}, {left_bytes} bytes before the end")]
pub struct Malformed {
    pub what: &'static str,
    /// Number of bytes after the error.
    pub left_bytes: usize,
}

/// Reads one received frame from start to end.
pub struct Reader {
    bytes: Bytes,
}

macro_rules! fixed {
    ($($name:ident -> $type:ty, $get:ident;)*) => {
        $(pub fn $name(&mut self) -> Result<$type, Malformed> {
            self.bytes.$get().map_err(
                |_short| self.malformed(concat!("ends inside a ", stringify!($name))),
            )
        })*
    };
}

impl Reader {
    /// Starts to read at the first byte.
    pub fn new(bytes: Bytes) -> Self {
        Self { bytes }
    }

    /// Returns all unread bytes, and leaves the reader empty.
    pub fn take_rest(&mut self) -> Bytes {
        std::mem::take(&mut self.bytes)
    }

    /// Returns an error that also says how many bytes were still unread.
    pub fn malformed(&self, what: &'static str) -> Malformed {
        Malformed {
            what,
            left_bytes: self.bytes.len(),
        }
    }

    fixed! {
        u8 -> u8, try_get_u8;
        i8 -> i8, try_get_i8;
        i16 -> i16, try_get_i16;
        u16 -> u16, try_get_u16;
        i32 -> i32, try_get_i32;
        i64 -> i64, try_get_i64;
        u128 -> u128, try_get_u128;
    }

    /// Reads one byte. Every value except 0 is true.
    pub fn bool(&mut self) -> Result<bool, Malformed> {
        Ok(self.u8()? != 0)
    }

    /// Reads 16 bytes, such as the ID of a topic.
    pub fn uuid(&mut self) -> Result<Uuid, Malformed> {
        Ok(Uuid::from_u128(self.u128()?))
    }

    /// Reads an unsigned varint of up to five bytes. Fails if it is wider than 32 bits.
    pub fn uvarint(&mut self) -> Result<u32, Malformed> {
        let mut value = 0_u64;
        for position in 0..5 {
            let byte = u64::from(self.u8()?);
            value |= (byte & 0x7f) << (7 * position);
            if byte & 0x80 == 0 {
                return u32::try_from(value)
                    .map_err(|_wide| self.malformed("a varint is wider than 32 bits"));
            }
        }
        Err(self.malformed("a varint does not end"))
    }

    /// Returns the next `length` bytes without copying them. Fails if fewer are left.
    pub fn take(&mut self, length: usize) -> Result<Bytes, Malformed> {
        if self.bytes.len() < length {
            return Err(self.malformed("a length points beyond the end"));
        }
        Ok(self.bytes.split_to(length))
    }

    /// Reads a compact length. `None` means null.
    fn compact_length(&mut self) -> Result<Option<usize>, Malformed> {
        let raw = self.uvarint()?;
        match raw.checked_sub(1) {
            None => Ok(None),
            Some(length) => usize::try_from(length)
                .map(Some)
                .map_err(|_wide| self.malformed("a length is too large")),
        }
    }

    /// Reads `COMPACT_NULLABLE_BYTES`. Null becomes `None`.
    pub fn nullable_bytes(&mut self) -> Result<Option<Bytes>, Malformed> {
        match self.compact_length()? {
            None => Ok(None),
            Some(length) => self.take(length).map(Some),
        }
    }

    /// Reads a `COMPACT_NULLABLE_STRING`. Null becomes `None`, and invalid UTF-8 is an error.
    pub fn nullable_string(&mut self) -> Result<Option<String>, Malformed> {
        let Some(raw) = self.nullable_bytes()? else {
            return Ok(None);
        };
        match std::str::from_utf8(&raw) {
            Ok(text) => Ok(Some(text.to_owned())),
            Err(_invalid) => Err(self.malformed("a string is not UTF-8")),
        }
    }

    /// Reads a `COMPACT_STRING`. Null and invalid UTF-8 are errors.
    pub fn string(&mut self) -> Result<String, Malformed> {
        self.nullable_string()?
            .ok_or_else(|| self.malformed("a required string is null"))
    }

    /// Reads an array whose elements have at least `element_bytes_min` bytes each.
    pub fn array<T>(
        &mut self,
        element_bytes_min: usize,
        element: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        self.nullable_array(element_bytes_min, element)?
            .ok_or_else(|| self.malformed("a required array is null"))
    }

    /// Reads a `COMPACT_ARRAY`. Null becomes `None`. Fails if the remaining bytes are too few to
    /// give each element `element_bytes_min`.
    pub fn nullable_array<T>(
        &mut self,
        element_bytes_min: usize,
        element: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Option<Vec<T>>, Malformed> {
        match self.compact_length()? {
            None => Ok(None),
            Some(count) => self.elements(count, element_bytes_min, element).map(Some),
        }
    }

    /// Reads `count` elements after checking that the remaining bytes can contain them.
    pub fn elements<T>(
        &mut self,
        count: usize,
        element_bytes_min: usize,
        mut element: impl FnMut(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Vec<T>, Malformed> {
        if self.bytes.len() / element_bytes_min.max(1) < count {
            return Err(self.malformed("an array has more elements than the frame can contain"));
        }
        let mut elements = Vec::with_capacity(count);
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(elements)
    }

    /// Reads an array of 32-bit IDs, such as a replica list or an ISR.
    pub fn node_ids(&mut self) -> Result<Vec<i32>, Malformed> {
        self.array(4, Self::i32)
    }

    /// Reads a nullable array of 32-bit IDs. Null becomes an empty list.
    pub fn nullable_node_ids(&mut self) -> Result<Vec<i32>, Malformed> {
        Ok(self.nullable_array(4, Self::i32)?.unwrap_or_default())
    }

    /// Reads a node ID. -1 means none.
    pub fn node_id_or_none(&mut self) -> Result<Option<i32>, Malformed> {
        Ok(Some(self.i32()?).filter(|id| *id >= 0))
    }

    /// Reads an offset or time. -1 means unknown.
    pub fn i64_or_none(&mut self) -> Result<Option<i64>, Malformed> {
        Ok(Some(self.i64()?).filter(|value| *value >= 0))
    }

    /// Skips the tagged fields at the end of a structure (KIP-482).
    pub fn tags(&mut self) -> Result<(), Malformed> {
        self.tagged(|_tag, _value| Ok(()))
    }

    /// Reads the tagged fields of a structure and passes each one to `field`.
    pub fn tagged(
        &mut self,
        mut field: impl FnMut(u32, &mut Self) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        let count = self.uvarint()?;
        for _ in 0..count {
            let tag = self.uvarint()?;
            let length = self.uvarint()?;
            let length =
                usize::try_from(length).map_err(|_wide| self.malformed("a length is too large"))?;
            let mut value = Self::new(self.take(length)?);
            field(tag, &mut value)?;
        }
        Ok(())
    }

    /// Fails if any bytes are still unread.
    pub fn end(&self) -> Result<(), Malformed> {
        if self.bytes.is_empty() {
            Ok(())
        } else {
            Err(self.malformed("there are bytes after the end of the response"))
        }
    }
}
