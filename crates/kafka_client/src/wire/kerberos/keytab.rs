//! Keytab files, in the format of MIT Kerberos that Java and `ktpass` use too.

use std::collections::BTreeSet;

use bytes::Buf as _;

use super::messages::{Key, Principal};

const VERSION: [u8; 2] = [5, 2];

/// An error names at most this many principals of a keytab.
const NAMED_MAX: usize = 5;

struct Entry<'a> {
    principal: Principal,
    key_version: u32,
    key_type: u16,
    key: &'a [u8],
}

/// Returns the full name of a principal, and its newest and strongest key. An error completes the
/// sentence "The keytab ...".
pub(super) fn find_key(
    keytab: &[u8],
    name: &str,
    default_realm: Option<&str>,
) -> Result<(Principal, Key), String> {
    let entries = entries(keytab).ok_or("is damaged, or is no keytab")?;
    let name = match default_realm {
        Some(realm) if !name.contains('@') => format!("{name}@{realm}"),
        _ => name.to_owned(),
    };

    let own = || {
        entries
            .iter()
            .filter(|entry| entry.principal.to_string() == name)
    };
    let Some(newest) = own().map(|entry| entry.key_version).max() else {
        let all: BTreeSet<String> = entries
            .iter()
            .map(|entry| entry.principal.to_string())
            .collect();
        let all: Vec<String> = all.into_iter().take(NAMED_MAX).collect();
        return Err(format!("has no key of {name}, but keys of {all:?}"));
    };

    own()
        .filter(|entry| entry.key_version == newest)
        .filter_map(|entry| Some((entry, Key::new(entry.key_type, entry.key)?)))
        .max_by_key(|(entry, _)| entry.key.len())
        .map(|(entry, key)| (entry.principal.clone(), key))
        .ok_or_else(|| {
            format!("has no key of {name} of the type aes256-cts-hmac-sha1-96 or aes128-cts-hmac-sha1-96")
        })
}

fn entries(keytab: &[u8]) -> Option<Vec<Entry<'_>>> {
    let mut rest = keytab.strip_prefix(&VERSION)?;
    let mut entries = Vec::new();
    while !rest.is_empty() {
        // A negative length marks the place of a deleted entry.
        let length = rest.try_get_i32().ok()?;
        let bytes = rest.split_off(..usize::try_from(length.unsigned_abs()).ok()?)?;
        if length > 0 {
            entries.push(entry(bytes)?);
        }
    }
    Some(entries)
}

fn entry(mut bytes: &[u8]) -> Option<Entry<'_>> {
    let count = bytes.try_get_u16().ok()?;
    let mut text = || Some(String::from_utf8_lossy(field(&mut bytes)?).into_owned());
    let realm = text()?;
    let parts = (0..count).map(|_| text()).collect::<Option<_>>()?;

    let _name_type_and_time = bytes.try_get_u64().ok()?;
    let short_version = bytes.try_get_u8().ok()?;
    let key_type = bytes.try_get_u16().ok()?;
    let key = field(&mut bytes)?;
    let key_version = match bytes.try_get_u32() {
        Ok(0) | Err(_) => short_version.into(),
        Ok(version) => version,
    };

    Some(Entry {
        principal: Principal { parts, realm },
        key_version,
        key_type,
        key,
    })
}

fn field<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = bytes.try_get_u16().ok()?;
    bytes.split_off(..usize::from(length))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `ktutil` has written it. It has the keys 1 and 2 of tanist@EXAMPLE.COM, each with AES-256
    /// and AES-128, and a key of new/host@EXAMPLE.COM with SHA-384.
    const KEYTAB: &[u8] =
        include_bytes!("../../../../../tests/fixtures/client_properties/tanist.keytab");

    #[test]
    fn newest_and_strongest_key_is_used() {
        let (principal, key) = find_key(KEYTAB, "tanist", Some("EXAMPLE.COM")).unwrap();
        assert_eq!(principal.to_string(), "tanist@EXAMPLE.COM");

        let all = entries(KEYTAB).unwrap();
        let wanted = all
            .iter()
            .find(|entry| (entry.key_version, entry.key_type) == (2, 18));
        let wanted = Key::new(18, wanted.unwrap().key).unwrap();
        assert_eq!(
            key.checksum(1, b"a").unwrap(),
            wanted.checksum(1, b"a").unwrap()
        );
    }

    #[test]
    fn keytab_without_a_usable_key_is_explained() {
        let error = |keytab, name| find_key(keytab, name, None).err().unwrap();
        assert_eq!(
            error(KEYTAB, "tanist@example.com"),
            r#"has no key of tanist@example.com, but keys of ["new/host@EXAMPLE.COM", "tanist@EXAMPLE.COM"]"#
        );
        assert!(error(KEYTAB, "new/host@EXAMPLE.COM").contains("aes256-cts-hmac-sha1-96"));
        assert!(error(&KEYTAB[..40], "tanist").contains("damaged"));
        assert!(error(b"a password", "tanist").contains("no keytab"));
    }
}
