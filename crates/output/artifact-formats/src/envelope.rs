//! Signs statements, and checks their signatures, in the Dead Simple Signing Envelope (DSSE). Pure.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use secrets::{EcdsaKey, EcdsaPublicKey};
use serde::{Deserialize, Serialize};

use crate::statement::{BUILD_TYPE, PREDICATE_TYPE, STATEMENT_TYPE, Statement};

const PAYLOAD_TYPE: &str = "application/vnd.in-toto+json";

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Envelope {
    payload_type: String,
    payload: String,
    signatures: Vec<Signature>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Signature {
    sig: String,
}

#[derive(Debug, thiserror::Error)]
pub enum EnvelopeError {
    #[error(
        "the statement was changed, or signed with another key; after a rotation, get the keys again with `troupe provenance key`"
    )]
    BadSignature,
    #[error("the signed text is not a Troupe statement")]
    OtherPayload,
}

/// Returns the bytes that a signature covers.
fn signed_bytes(payload_type: &str, payload: &[u8]) -> Vec<u8> {
    [format!("DSSEv1 {} {payload_type} {} ", payload_type.len(), payload.len()).as_bytes(), payload].concat()
}

pub fn sign(key: &EcdsaKey, payload: &[u8]) -> io::Result<Vec<u8>> {
    key.sign(&signed_bytes(PAYLOAD_TYPE, payload))
        .ok_or_else(|| io::Error::other("cannot get random numbers"))
}

/// DSSE allows both alphabets of base64.
fn decode(text: &str) -> Option<Vec<u8>> {
    STANDARD_NO_PAD.decode(text.trim_end_matches('=').replace('-', "+").replace('_', "/")).ok()
}

impl Envelope {
    /// Leaves out the optional `keyid`: verifiers skip a signature whose id they would compute differently.
    pub fn new(payload: &[u8], signature: &[u8]) -> Self {
        let signatures = vec![Signature { sig: STANDARD.encode(signature) }];
        Self { payload_type: PAYLOAD_TYPE.to_owned(), payload: STANDARD.encode(payload), signatures }
    }

    /// Returns the statement, and the one of these keys that has signed it.
    pub fn open<'a>(
        &self,
        keys: &'a [EcdsaPublicKey],
    ) -> Result<(Statement, &'a EcdsaPublicKey), EnvelopeError> {
        let payload = decode(&self.payload).ok_or(EnvelopeError::BadSignature)?;
        let message = signed_bytes(&self.payload_type, &payload);
        let mut signatures = self.signatures.iter().filter_map(|one| decode(&one.sig));
        let key =
            signatures.find_map(|signature| keys.iter().find(|key| key.has_signed(&message, &signature)));
        let key = key.ok_or(EnvelopeError::BadSignature)?;
        let found: Statement = serde_json::from_slice(&payload).map_err(|_| EnvelopeError::OtherPayload)?;
        let types = [
            &self.payload_type,
            &found.kind,
            &found.predicate_type,
            &found.predicate.build_definition.build_type,
        ];
        if types == [PAYLOAD_TYPE, STATEMENT_TYPE, PREDICATE_TYPE, BUILD_TYPE] {
            Ok((found, key))
        } else {
            Err(EnvelopeError::OtherPayload)
        }
    }
}
