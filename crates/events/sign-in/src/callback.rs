//! Reads the query with which the provider sends the browser back.

use forge_api::Error;
use subtle::ConstantTimeEq;

use crate::http::{describe_error, excerpt};

/// A query whose state has been checked. Anybody can make a browser bring any other.
pub(crate) struct Callback<'a>(&'a [(String, String)]);

impl<'a> Callback<'a> {
    pub(crate) fn with_state(query: &'a [(String, String)], state: &str) -> Result<Self, Error> {
        let callback = Self(query);
        match callback.get("state") {
            Some(found) if found.as_bytes().ct_eq(state.as_bytes()).into() => Ok(callback),
            _ => Err(Error::Rejected("the state is not that of the sign-in that this browser began".into())),
        }
    }

    /// Returns the code, unless the query names an issuer that is not ours (RFC 9207). Such a code is another
    /// provider's, and must not be sent to this one.
    pub(crate) fn code(&self, is_our_issuer: impl Fn(&str) -> bool) -> Result<&str, Error> {
        if let Some(issuer) = self.get("iss").filter(|issuer| !is_our_issuer(issuer)) {
            return Err(Error::Rejected(format!(
                "the answer comes from another issuer: {}",
                excerpt(issuer)
            )));
        }
        let Some(error) = self.get("error") else {
            return self
                .get("code")
                .ok_or_else(|| Error::Invalid("the provider's answer has no code".into()));
        };
        let reason = describe_error(error, self.get("error_description"));
        let message = format!("the provider did not sign you in: {reason}");
        Err(match error {
            "access_denied" => Error::Forbidden(message),
            "invalid_scope" => Error::ScopeRefused(message),
            "server_error" | "temporarily_unavailable" => Error::unavailable(message),
            _ => Error::Invalid(message),
        })
    }

    pub(crate) fn names_issuer(&self) -> bool {
        self.get("iss").is_some()
    }

    fn get(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(found, _)| found == name).map(|(_, value)| value.as_str())
    }
}
