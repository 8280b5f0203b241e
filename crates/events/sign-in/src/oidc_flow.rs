//! Sign-in with an OpenID Connect provider.
//!
//! Providers name groups in ID tokens, at the userinfo endpoint or in both, and many leave the claim out when
//! it is empty. So the sign-in notes where they came from, and renewals look in the same place.

use std::collections::BTreeSet;

use forge_api::{Error, now_seconds};

use crate::callback::Callback;
use crate::challenge::OptionalScopes;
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

/// A person's groups at sign-in, and where renewals must look for them.
struct Groups {
    names: Vec<String>,
    /// If false, renewals ask the userinfo endpoint.
    is_only_in_token: bool,
}

impl OidcFlow<'_> {
    /// Checks that the provider can be reached, and accepts this client.
    pub(crate) async fn check(&self) -> Result<(), Error> {
        self.check_keys().await?;
        self.token_endpoint()?.check_client().await
    }

    pub(crate) async fn check_keys(&self) -> Result<(), Error> {
        self.fetch_keys().await.map(drop)
    }

    /// Begins a sign-in as a browser would. Providers check the redirect URL and the scopes before they ask who it is.
    pub(crate) async fn check_request(&self) -> Result<(), Error> {
        let url = self.authorize_url(&Challenge::without_optional_scopes())?;
        // Only browsers need to reach this endpoint.
        let Ok(response) = http::send(self.provider.client, &url, None, None).await else { return Ok(()) };

        let location = response.location.and_then(|location| reqwest::Url::parse(&location).ok());
        let error = location
            .and_then(|url| Some(url.query_pairs().find(|(name, _)| name == "error")?.1.into_owned()));
        match (response.code, error.as_deref()) {
            (400, _) => Err(Error::Invalid(format!(
                "the provider refuses to begin a sign-in; give its client the redirect URL {}",
                self.provider.redirect_url
            ))),
            (_, Some("invalid_scope")) => Err(Error::ScopeRefused(format!(
                "the provider refuses one of the scopes {}; assign them to its client, or correct --scope",
                self.scopes(Challenge::without_optional_scopes().optional_scopes()).join(", ")
            ))),
            _ => Ok(()),
        }
    }

    pub(crate) fn authorize_url(&self, challenge: &Challenge) -> Result<String, Error> {
        let scopes = self.scopes(challenge.optional_scopes());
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
    fn scopes(&self, optional: &OptionalScopes) -> Vec<&str> {
        let mut scopes = match self.discovery.scopes_supported {
            None => vec!["openid", "profile", "email"],
            Some(_) => vec!["openid"],
        };

        let optional = [
            optional.offline_access.then_some("offline_access"),
            optional.groups.then_some(self.groups_claim),
        ];
        let wanted = ["profile", "email"].into_iter().chain(optional.into_iter().flatten());
        let listed = wanted.filter(|scope| self.discovery.lists_scope(scope));
        for scope in listed.chain(self.extra_scopes.iter().map(String::as_str)) {
            if !scopes.contains(&scope) {
                scopes.push(scope);
            }
        }
        scopes
    }

    /// Completes a sign-in when the provider has sent the browser back.
    pub(crate) async fn finish(
        &self,
        challenge: &Challenge,
        callback: &Callback<'_>,
    ) -> Result<(Identity, Credentials), Error> {
        let (claims, credentials) = self.redeem_code(challenge, callback).await?;
        let subject = claims.subject()?.to_owned();
        let fetched_userinfo = self.fetch_userinfo(&credentials.access_token, &subject).await?;
        let no_claims = Claims::default();
        let userinfo = fetched_userinfo.as_ref().unwrap_or(&no_claims);

        let mail = claims.verified_email().or_else(|| userinfo.verified_email());
        let username = claims.username().or_else(|| userinfo.username());
        let name = username
            .or_else(|| mail.clone())
            .or_else(|| clean_name(&subject))
            .ok_or_else(|| Error::Invalid("the provider names nobody".into()))?;
        let groups = self.choose_groups(&claims, fetched_userinfo.as_ref(), &credentials).await?;
        let claim_names = Vec::from_iter(BTreeSet::from_iter(claims.names().chain(userinfo.names())));

        let summary = IdTokenSummary {
            subject: subject.clone(),
            name: name.clone(),
            groups: groups.is_only_in_token.then(|| groups.names.clone()),
            received_at_seconds: now_seconds(),
        };
        let identity = Identity {
            subject,
            name,
            groups: groups.names,
            mail,
            claims: claim_names,
            ..Identity::default()
        };
        Ok((identity, Credentials { id_token: Some(summary), ..credentials }))
    }

    /// Exchanges the callback's code for tokens. Returns the verified claims of the ID token, and the other tokens.
    async fn redeem_code(
        &self,
        challenge: &Challenge,
        callback: &Callback<'_>,
    ) -> Result<(Claims, Credentials), Error> {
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
        Ok((claims, credentials))
    }

    /// Prefers the groups in the ID token to those of the userinfo endpoint. `userinfo` is None if the provider
    /// has no such endpoint.
    async fn choose_groups(
        &self,
        token_claims: &Claims,
        userinfo: Option<&Claims>,
        credentials: &Credentials,
    ) -> Result<Groups, Error> {
        let mut in_token = token_claims.groups(self.groups_claim)?;
        let in_userinfo = match userinfo {
            Some(claims) => claims.groups(self.groups_claim)?,
            None => None,
        };
        if in_token.is_none() && in_userinfo.is_none() {
            in_token = self.left_out_groups(token_claims, credentials).await?;
        }

        let is_only_in_token = userinfo.is_none() || (in_token.is_some() && in_userinfo.is_none());
        Ok(Groups { names: in_token.or(in_userinfo).unwrap_or_default(), is_only_in_token })
    }

    /// Renews the tokens. If the groups are only in ID tokens, also reads them from the new one.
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

    /// Returns the person's current name and groups, or None if their groups cannot be known.
    pub(crate) async fn identity(
        &self,
        credentials: &Credentials,
        subject: &str,
    ) -> Result<Option<Identity>, Error> {
        let Some(last) = &credentials.id_token else {
            return Err(Error::Rejected("the sign-in was not made with OpenID Connect".into()));
        };
        check_subject(&last.subject, subject)?;

        // Even a userinfo without groups shows whether the person's account still exists.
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
            // Every JWT begins with these characters.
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
