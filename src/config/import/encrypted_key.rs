//! Decrypts a private key in the format PKCS #8.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt as _, KeyIvInit as _};
use pkcs8::der::Decode as _;
use pkcs8::{EncryptedPrivateKeyInfoRef, PrivateKeyInfoRef};
use pkcs12::kdf::{Pkcs12KeyType, derive_key_utf8};
use pkcs12::pbe_params::{EncryptedPrivateKeyInfo, Pkcs12PbeParams};
use sha1::Sha1;

/// Returns `None` if the password is wrong, or if the key is encrypted in a way that is not known.
pub(super) fn decrypt(der: &[u8], password: &str) -> Option<Vec<u8>> {
    let key = match EncryptedPrivateKeyInfoRef::from_der(der) {
        Ok(encrypted) => encrypted.decrypt(password).ok()?.as_bytes().to_vec(),
        Err(_) => decrypt_3des(der, password)?,
    };
    // A wrong password can give bytes with valid padding.
    PrivateKeyInfoRef::from_der(&key).is_ok().then_some(key)
}

/// Decrypts PBE-SHA1-3DES, which older releases of Java need. The crate `pkcs8` does not know it.
fn decrypt_3des(der: &[u8], password: &str) -> Option<Vec<u8>> {
    let encrypted = EncryptedPrivateKeyInfo::from_der(der).ok()?;
    let parameters = encrypted.encryption_algorithm.parameters?;
    let Pkcs12PbeParams { salt, iterations } = parameters.decode_as().ok()?;

    let derive = |kind, length| {
        derive_key_utf8::<Sha1>(password, salt.as_bytes(), kind, iterations, length).ok()
    };
    let key = derive(Pkcs12KeyType::EncryptionKey, 24)?;
    let start = derive(Pkcs12KeyType::Iv, 8)?;
    let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(&key, &start).ok()?;
    cipher
        .decrypt_padded_vec::<Pkcs7>(encrypted.encrypted_data.as_bytes())
        .ok()
}
