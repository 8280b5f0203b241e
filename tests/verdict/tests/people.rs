//! Moves that change tokens and roles. A person must be recognized through all of them.

use std::sync::Arc;

use domain::limits::DAY_MILLIS;
use domain::{Fence, Grant, PersonId, Principal, Profile, Right, Role, Sealed, Sender, TokenId};
use state_machine::{
    CreateOwnToken, CreateToken, PutRole, RemovePerson, RemoveRole, RenewPerson, RevokeOwnToken, RevokeToken,
    SignIn,
};

use crate::cluster::digest_of;
use crate::model::User;
use crate::settings::CONNECTION;
use crate::world::World;

fn person_of(user: User) -> PersonId {
    PersonId(user as u128)
}

pub fn token(id: TokenId) -> CreateToken {
    CreateToken {
        id,
        name: id.to_string(),
        hash: digest_of(id.0),
        right: Right::Submit,
        expires_at: None,
        grant: None.into(),
    }
}

impl World {
    pub fn principal(&self, user: User) -> Principal {
        if User::PEOPLE.contains(&user) {
            Principal::Person(person_of(user))
        } else {
            Principal::Token(self.tokens[&user])
        }
    }

    pub fn sender(&self, user: User) -> String {
        if User::PEOPLE.contains(&user) { user.name() } else { Sender::Token(self.tokens[&user]).to_string() }
    }

    pub fn sign_in(&mut self, user: User) {
        let person = person_of(user);
        let token = TokenId(self.new_id()).for_person(person);
        let profile = Profile {
            name: user.name().into(),
            groups: vec!["acme".to_owned(), "labs".to_owned()],
            roles: Vec::new(),
            mail: String::new().into(),
        };
        self.must(SignIn {
            person,
            connection: CONNECTION.into(),
            subject: user.name().into(),
            profile: Arc::new(profile),
            repos_version: Fence(0),
            credentials: Sealed(Arc::from([1])),
            token,
            hash: digest_of(token.0),
            address: None,
        });
        self.tokens.insert(user, token);
    }

    pub fn admit(&mut self, user: User) {
        self.sign_in(user);
        let grant = Arc::new(Grant { repos: vec!["*".to_owned()], ad_hoc: false });
        self.must(PutRole { principal: self.principal(user), role: Role::Developer, grant });
    }

    pub fn change_person(&mut self) {
        let user = self.pick(User::PEOPLE).unwrap();
        let person = person_of(user);
        let id = self.tokens[&user];
        match self.draw(5) {
            0 => self.must(RemovePerson { person }),
            1 => self.must(RemoveRole { principal: self.principal(user), role: Role::Developer }),
            2 => self.must(RevokeToken { id }),
            3 => assert!(self.apply(Some(user), RevokeOwnToken { id })),
            _ => self.must(RenewPerson { person, profile: None, repos_version: Fence(0) }),
        }
        self.admit(user);
        let own = TokenId(self.new_id()).for_person(person);
        let expires_at = Some(self.state.now.plus_millis(DAY_MILLIS));
        assert!(self.apply(Some(user), CreateOwnToken(CreateToken { expires_at, ..token(own) })));
        self.tokens.insert(user, own);
    }
}
