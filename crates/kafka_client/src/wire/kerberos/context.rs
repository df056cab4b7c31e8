//! The messages of GSSAPI between a client and a broker (RFC 4752 and RFC 4121).
//!
//! The client shows its ticket, the broker offers security layers, and the client chooses none, as
//! Kafka's own clients do. Both later messages are signed with a new key that the client has sent
//! with the ticket. So the offer also proves that the broker could read the ticket.

use anyhow::{Result, ensure};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use picky_asn1_x509::oids;
use picky_krb::constants::gss_api::AP_REQ_TOKEN_ID;
use picky_krb::constants::key_usages::{ACCEPTOR_SEAL, AP_REQ_AUTHENTICATOR, INITIATOR_SEAL};
use picky_krb::gss_api::{ApplicationTag0, KrbMessage, WrapToken};

use super::kdc::Ticket;
use super::messages::{Key, application_request};
use crate::wire::security::AuthenticationError;
use tanist_model::kafka::authentication::AuthenticationFailure;

/// The "checksum" that carries the options of GSSAPI.
const OPTIONS_TYPE: u32 = 0x8003;
/// No channel bindings, and the flag that asks for signed messages.
const OPTIONS: [u8; 24] = [
    16, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 32, 0, 0, 0,
];

/// Chooses no security layer, and no other identity than the ticket's.
const NO_SECURITY_LAYER: [u8; 4] = [1, 0, 0, 0];

/// One authentication at a broker.
pub(in crate::wire) struct SecurityContext {
    subkey: Key,
}

impl SecurityContext {
    /// Returns the context and the first message.
    pub(in crate::wire) fn begin(ticket: &Ticket) -> Result<(Self, Vec<u8>), AuthenticationError> {
        let begin = || -> Result<_> {
            let subkey = ticket.key.random_like()?;
            let options = (OPTIONS_TYPE, OPTIONS.to_vec());
            let message = picky_asn1_der::to_vec(&ApplicationTag0(KrbMessage {
                krb5_oid: oids::krb5().into(),
                krb5_token_id: AP_REQ_TOKEN_ID,
                krb_msg: application_request(ticket, AP_REQ_AUTHENTICATOR, options, Some(&subkey))?,
            }))?;
            Ok((Self { subkey }, message))
        };

        begin().map_err(|error| {
            let text =
                format!("cannot use the Kerberos ticket ({error:#}): read the log of the KDC");
            AuthenticationError::new(AuthenticationFailure::InvalidResponse, text)
        })
    }

    /// Checks the broker's offer, and returns the last message.
    pub(in crate::wire) fn finish(&self, offer: &[u8]) -> Result<Vec<u8>, AuthenticationError> {
        let last = self
            .verify(offer)
            .and_then(|()| self.sign(INITIATOR_SEAL, &NO_SECURITY_LAYER));
        last.map_err(|error| {
            let text = format!(
                "the other side has not proved that it can read the Kerberos ticket ({error:#}), \
                 so it may not be your broker: check the address and the network"
            );
            AuthenticationError::new(AuthenticationFailure::BrokerNotAuthentic, text)
        })
    }

    fn verify(&self, message: &[u8]) -> Result<()> {
        let mut token = WrapToken::decode(message)?;
        // The crate calls all that follows the header "checksum": the data, and then its signature.
        let mut body = std::mem::take(&mut token.checksum);
        let signature_length = usize::from(token.ec);
        ensure!(body.len() > signature_length, "its message is too short");

        let rotation = usize::from(token.rrc) % body.len();
        body.rotate_left(rotation);
        let signature = body.split_off(body.len() - signature_length);
        let expected = self.signature(ACCEPTOR_SEAL, &body, token)?;
        ensure!(
            verify_slices_are_equal(&signature, &expected).is_ok(),
            "its signature is wrong"
        );
        Ok(())
    }

    fn sign(&self, usage: i32, data: &[u8]) -> Result<Vec<u8>> {
        let mut token = WrapToken {
            flags: 0,
            ..WrapToken::with_seq_number(0)
        };
        let signature = self.signature(usage, data, token.clone())?;
        token.ec = signature.len().try_into()?;
        Ok([token.header().as_slice(), data, &signature].concat())
    }

    fn signature(&self, usage: i32, data: &[u8], token: WrapToken) -> Result<Vec<u8>> {
        let header = WrapToken {
            ec: 0,
            rrc: 0,
            ..token
        }
        .header();
        self.subkey.checksum(usage, &[data, &header].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_offer_with_the_brokers_signature_is_accepted() {
        let context = |byte| SecurityContext {
            subkey: Key::new(17, &[byte; 16]).unwrap(),
        };
        let offer = |key, usage| context(key).sign(usage, &[7, 1, 0, 0]).unwrap();
        assert!(context(1).finish(&offer(1, ACCEPTOR_SEAL)).is_ok());

        let mut unsigned = offer(1, ACCEPTOR_SEAL);
        unsigned[5] = 0;
        for wrong in [
            offer(2, ACCEPTOR_SEAL),
            offer(1, INITIATOR_SEAL),
            unsigned,
            Vec::new(),
        ] {
            let error = context(1).finish(&wrong).unwrap_err();
            assert_eq!(error.failure, AuthenticationFailure::BrokerNotAuthentic);
        }
    }
}
