//! Lets people create and revoke tokens of their own.

use domain::limits::{MAX_OWN_TOKEN_MILLIS, MAX_TOKENS_PER_PERSON};
use domain::{
    PersonId, Refusal, Reply, Right, Subject, Token, TokenId, TokenOwner, invalid, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, CreateToken};
use crate::Authority;

/// Creates a token for the person who asks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateOwnToken(pub CreateToken);

impl ApplyCommand for CreateOwnToken {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Read, Subject::Own)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let CreateToken { id, name, hash, right, expires_at, grant } = self.0.clone();
        let (person, asking) = context.asking_person()?;
        let now = context.state.now;
        let owner = Some(TokenOwner { person, is_sign_in: false }).into();
        let token = Token { name, hash, right, created_at: now, expires_at, grant, owner };
        context.check_new_token(id, &token)?;
        // `troupe login` brings its own hash, and somebody may confirm it twice.
        if context.state.find_token(&hash).is_some() {
            return Err(Refusal::AlreadyDone { what: "making this token".to_owned() });
        }
        if expires_at.is_none_or(|end| end.millis_since(now) > MAX_OWN_TOKEN_MILLIS) {
            return Err(invalid("expires_in_seconds", "a person's token must expire within a year"));
        }
        // Otherwise a stolen token could renew or widen itself.
        if !asking.is_sign_in()
            && (asking.grant.is_some() || right > asking.right || expires_at > asking.expires_at)
        {
            let why =
                "the new token would allow more or last longer than this one; create it on the page /account";
            return Err(invalid("token", why));
        }
        let is_counted = |token: &Token| !token.is_sign_in() && token.expires_at > Some(now);
        let count = context.state.tokens_of(Some(person)).filter(|(_, token)| is_counted(token)).count();
        if count >= MAX_TOKENS_PER_PERSON {
            return Err(invalid(
                "tokens",
                format!("you have {count}, which is the limit; revoke some first"),
            ));
        }
        context.forget_expired_tokens();
        context.state.insert_token(id, token);
        Ok(Reply::Done)
    }
}

/// Revokes a token of the person who asks. A token with limits can revoke only itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RevokeOwnToken {
    pub id: TokenId,
}

impl ApplyCommand for RevokeOwnToken {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Read, Subject::Own)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let (person, asking) = context.asking_person()?;
        let is_own = context.state.tokens.get(&self.id).and_then(Token::person) == Some(person);
        if !is_own || !asking.is_unlimited() && context.token != Some(self.id) {
            return Err(not_found("token", self.id));
        }
        context.revoke_token(self.id);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Returns the person who asked for the command, and their token. Fails for a service token.
    pub(super) fn asking_person(&self) -> Result<(PersonId, &Token), Refusal> {
        let token = self.token.and_then(|id| self.state.tokens.get(&id));
        let found = token.and_then(|token| Some((token.person()?, token)));
        found.ok_or_else(|| wrong_state("this token", "a service token", "this; sign in as a person"))
    }
}
