//! Sign-in with an OpenID Connect provider.
//!
//! Providers name groups in ID tokens, at the userinfo endpoint or in both, and many leave the claim out when
//! it is empty. So the sign-in notes where they came from, and renewals look in the same place.

use std::collections::BTreeSet;

use forge_api::{Error, now_seconds};

use crate::callback::Callback;
use crate::claims::{Claims, clean_name};
use crate::discovery::Discovery;
use crate::id_token::{KeySet, refuse};
use crate::token_endpoint::{TokenEndpoint, Tokens};
use crate::{Challenge, Credentials, GOOGLE, IdTokenSummary, Identity, Provider, check_subject, entra, http};

const MICROSOFT_DOMAINS: [&str; 4] =
    ["login.microsoftonline.com", "login.microsoftonline.us", "sts.windows.net", "ciamlogin.com"];

pub(crate) struct OidcFlow<'a> {
    pub(crate) provider: &'a Provider<'a>,
    pub(crate) discovery: Discovery,
    pub(crate) groups_claim: &'a str,
    pub(crate) extra_scopes: &'a [String],
}

impl OidcFlow<'_> {
    pub(crate) async fn check(&self) -> Result<(), Error> {
        self.fetch_keys().await?;
        self.token_endpoint()?.check_client().await
    }

    pub(crate) fn authorize_url(&self, challenge: &Challenge) -> Result<String, Error> {
        let scopes = self.scopes();
        let scope = scopes.join(" ");
        let mut extra = vec![("scope", scope.as_str()), ("nonce", &challenge.nonce)];
        // Providers may ignore this scope unless they are to ask for consent (OpenID Connect Core 1.0, 11).
        // Microsoft does not, and would then want an administrator's approval at every sign-in.
        if scopes.contains(&"offline_access") && !is_microsoft(&self.discovery.issuer) {
            extra.push(("prompt", "consent"));
        }
        // Google has no such scope, and gives a refresh token only together with consent.
        if self.discovery.issuer == GOOGLE {
            extra.extend([("access_type", "offline"), ("prompt", "consent")]);
        }
        challenge.authorize_url(self.provider, &self.discovery.authorization_endpoint, &extra)
    }

    /// Asks only for what the provider lists, because some refuse a request with a scope that they do not know.
    fn scopes(&self) -> Vec<&str> {
        let mut scopes = match self.discovery.scopes_supported {
            None => vec!["openid", "profile", "email"],
            Some(_) => vec!["openid"],
        };
        let wanted = ["profile", "email", "offline_access", self.groups_claim];
        let listed = wanted.into_iter().filter(|scope| self.discovery.lists_scope(scope));
        for scope in listed.chain(self.extra_scopes.iter().map(String::as_str)) {
            if !scopes.contains(&scope) {
                scopes.push(scope);
            }
        }
        scopes
    }

    pub(crate) async fn finish(
        &self,
        challenge: &Challenge,
        callback: &Callback<'_>,
    ) -> Result<(Identity, Credentials), Error> {
        let code = callback.code(|issuer| issuer == self.discovery.issuer)?;
        if self.discovery.authorization_response_iss_parameter_supported && !callback.names_issuer() {
            return Err(Error::Rejected(
                "the answer names no issuer, although this provider's always do".into(),
            ));
        }
        let Tokens { credentials, id_token } = self.token_endpoint()?.exchange(code, challenge).await?;
        let id_token = id_token.ok_or_else(|| Error::Invalid("the provider gave no ID token".into()))?;
        let claims = self.verify(&self.fetch_keys().await?, &id_token)?;
        if claims.text("nonce") != Some(&challenge.nonce) {
            return Err(refuse("does not have the nonce of the sign-in that this browser began"));
        }
        let subject = claims.subject()?.to_owned();
        let userinfo = self.fetch_userinfo(&credentials.access_token, &subject).await?;
        let has_userinfo = userinfo.is_some();
        let userinfo = userinfo.unwrap_or_default();

        let name = (claims.username().or_else(|| userinfo.username()))
            .or_else(|| claims.verified_email())
            .or_else(|| userinfo.verified_email())
            .or_else(|| clean_name(&subject))
            .ok_or_else(|| Error::Invalid("the provider names nobody".into()))?;
        let in_token = claims.groups(self.groups_claim)?;
        let in_userinfo = userinfo.groups(self.groups_claim)?;
        let in_token = match in_token {
            None if in_userinfo.is_none() => self.left_out_groups(&claims, &credentials).await?,
            listed => listed,
        };
        let is_only_in_token = !has_userinfo || (in_token.is_some() && in_userinfo.is_none());
        let groups = in_token.or(in_userinfo).unwrap_or_default();
        let names = Vec::from_iter(BTreeSet::from_iter(claims.names().chain(userinfo.names())));
        let mail = claims.verified_email().or_else(|| userinfo.verified_email());
        let summary = IdTokenSummary {
            subject: subject.clone(),
            name: name.clone(),
            groups: is_only_in_token.then(|| groups.clone()),
            received_at_seconds: now_seconds(),
        };
        Ok((
            Identity { subject, name, groups, mail, claims: names, ..Identity::default() },
            Credentials { id_token: Some(summary), ..credentials },
        ))
    }

    pub(crate) async fn refresh(
        &self,
        refresh_token: &str,
        last: Option<&IdTokenSummary>,
    ) -> Result<Credentials, Error> {
        // Nothing may fail after the refresh: it spends the old refresh token, and the new one would be lost.
        let keys = match last {
            Some(IdTokenSummary { groups: Some(_), .. }) => Some(self.fetch_keys().await?),
            _ => None,
        };
        let Tokens { mut credentials, id_token } = self.token_endpoint()?.refresh(refresh_token).await?;
        credentials.id_token = last.cloned();
        if let (Some(keys), Some(id_token), Some(last)) = (keys, id_token, last) {
            match self.summarize_refreshed(&keys, &id_token, last, &credentials).await {
                Ok(summary) => credentials.id_token = Some(summary),
                Err(error) => {
                    tracing::warn!(issuer = self.provider.url, %error, "cannot renew a person's groups")
                }
            }
        }
        Ok(credentials)
    }

    async fn summarize_refreshed(
        &self,
        keys: &KeySet,
        id_token: &str,
        last: &IdTokenSummary,
        credentials: &Credentials,
    ) -> Result<IdTokenSummary, Error> {
        let claims = self.verify(keys, id_token)?;
        let groups = match claims.groups(self.groups_claim)? {
            None => self.left_out_groups(&claims, credentials).await?,
            listed => listed,
        };
        Ok(IdTokenSummary {
            subject: claims.subject()?.to_owned(),
            name: claims.username().unwrap_or_else(|| last.name.clone()),
            groups: Some(groups.unwrap_or_default()),
            received_at_seconds: now_seconds(),
        })
    }

    pub(crate) async fn identity(
        &self,
        credentials: &Credentials,
        subject: &str,
    ) -> Result<Option<Identity>, Error> {
        let Some(last) = &credentials.id_token else {
            return Err(Error::Rejected("the sign-in was not made with OpenID Connect".into()));
        };
        check_subject(&last.subject, subject)?;
        // Even if it does not name the groups, it shows whether the person is still there.
        let userinfo = self.fetch_userinfo(&credentials.access_token, subject).await?;
        let groups = match (&last.groups, &userinfo) {
            (Some(groups), _) if last.is_current(now_seconds()) => groups.clone(),
            (None, Some(userinfo)) => userinfo.groups(self.groups_claim)?.unwrap_or_default(),
            _ => return Ok(None),
        };
        let name = userinfo.and_then(|userinfo| userinfo.username()).unwrap_or_else(|| last.name.clone());
        Ok(Some(Identity { subject: subject.to_owned(), name, groups, ..Identity::default() }))
    }

    /// Returns the groups that Entra has left out of a token, because there are more than 200.
    async fn left_out_groups(
        &self,
        claims: &Claims,
        credentials: &Credentials,
    ) -> Result<Option<Vec<String>>, Error> {
        if !claims.leaves_out(self.groups_claim) {
            return Ok(None);
        }
        let userinfo = self.discovery.userinfo_endpoint.as_deref();
        entra::groups(self.provider.client, userinfo, &credentials.access_token).await.map(Some)
    }

    /// Returns None if the provider has no such endpoint.
    async fn fetch_userinfo(&self, access_token: &str, subject: &str) -> Result<Option<Claims>, Error> {
        let Some(url) = &self.discovery.userinfo_endpoint else { return Ok(None) };
        let response =
            http::send(self.provider.client, url, Some(format!("Bearer {access_token}")), None).await?;
        let claims: Claims = match response.code {
            401 => return Err(Error::Rejected("the sign-in has expired or was revoked".into())),
            403 => {
                return Err(Error::Forbidden(
                    "the provider does not let this client read the profile".into(),
                ));
            }
            // Every JWT begins so.
            200 if response.body.starts_with(b"eyJ") => {
                return Err(Error::Invalid(
                    "the provider sends userinfo as a JWT; set this client's userinfo to plain JSON there"
                        .into(),
                ));
            }
            _ => response.parse("claims in JSON")?,
        };
        check_subject(claims.subject()?, subject)?;
        Ok(Some(claims))
    }

    async fn fetch_keys(&self) -> Result<KeySet, Error> {
        KeySet::fetch(self.provider.client, &self.discovery.jwks_uri).await
    }

    fn verify(&self, keys: &KeySet, id_token: &str) -> Result<Claims, Error> {
        keys.verify(id_token, &self.discovery.issuer, self.provider.client_id)
    }

    fn token_endpoint(&self) -> Result<TokenEndpoint<'_>, Error> {
        let url = self.discovery.token_endpoint.clone();
        let authentication = self.discovery.client_authentication()?;
        Ok(TokenEndpoint { provider: self.provider, url, authentication })
    }
}

fn is_microsoft(issuer: &str) -> bool {
    let Ok(url) = reqwest::Url::parse(issuer) else { return false };
    let host = format!(".{}", url.host_str().unwrap_or_default());
    MICROSOFT_DOMAINS.iter().any(|domain| host.ends_with(&format!(".{domain}")))
}

#[cfg(test)]
mod tests {
    use super::is_microsoft;

    #[test]
    fn microsoft_is_recognized_by_the_host_of_its_issuer() {
        assert!(is_microsoft("https://login.microsoftonline.com/tenant/v2.0"));
        assert!(is_microsoft("https://tenant.ciamlogin.com/tenant/v2.0"));
        assert!(!is_microsoft("https://myciamlogin.com/sts.windows.net"));
    }
}
