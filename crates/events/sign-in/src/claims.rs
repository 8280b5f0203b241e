//! Reads a person's name and groups from an ID token or from the userinfo endpoint's answer.

use forge_api::Error;
use serde::Deserialize;
use serde_json::{Map, Value};

const MAX_NAME_BYTES: usize = 100;
/// OpenID Connect Core 1.0, section 2.
const MAX_SUBJECT_BYTES: usize = 255;

#[derive(Default, Deserialize)]
pub(crate) struct Claims(Map<String, Value>);

impl Claims {
    pub(crate) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name).filter(|value| !value.is_null())
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    pub(crate) fn subject(&self) -> Result<&str, Error> {
        self.text("sub")
            .filter(|subject| (1..=MAX_SUBJECT_BYTES).contains(&subject.len()))
            .filter(|subject| !subject.contains(char::is_control))
            .ok_or_else(|| Error::Invalid("the provider names no valid subject".into()))
    }

    pub(crate) fn username(&self) -> Option<String> {
        clean_name(self.text("preferred_username")?)
    }

    /// Anybody can claim an address that the provider has not verified.
    pub(crate) fn verified_email(&self) -> Option<String> {
        let verified = self.get("email_verified")?;
        clean_name(self.text("email").filter(|_| verified == true || verified == "true")?)
    }

    /// Returns the names of the claims, and of the fields of those that are objects.
    pub(crate) fn names(&self) -> impl Iterator<Item = String> {
        let all = self.0.iter().flat_map(|(name, value)| match value.as_object() {
            Some(fields) => fields.keys().map(|field| format!("{name}.{field}")).collect(),
            None => vec![name.clone()],
        });
        all.filter_map(|name| clean_name(&name))
    }

    /// Returns whether a claim is only named, as Entra does with more than 200 groups.
    pub(crate) fn leaves_out(&self, claim: &str) -> bool {
        self.get("_claim_names").is_some_and(|names| names.get(claim).is_some())
    }

    /// Finds a field by a path such as Keycloak's `realm_access.roles`.
    fn nested(&self, path: &str) -> Option<&Value> {
        let (first, rest) = path.split_once('.')?;
        rest.split('.')
            .try_fold(self.get(first)?, |value, field| value.get(field))
            .filter(|value| !value.is_null())
    }

    /// Returns None if the claim is absent.
    pub(crate) fn groups(&self, claim: &str) -> Result<Option<Vec<String>>, Error> {
        let Some(value) = self.get(claim).or_else(|| self.nested(claim)) else { return Ok(None) };
        let values = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
        let groups: Option<Vec<_>> = values.iter().map(|group| group.as_str().map(str::to_owned)).collect();
        let invalid =
            || Error::Invalid(format!("the claim {claim} is neither a string nor a list of strings"));
        groups.map(Some).ok_or_else(invalid)
    }
}

/// Makes a name fit for logs and pages. Returns None if nothing is left of it.
pub(crate) fn clean_name(name: &str) -> Option<String> {
    let printable: String = name.chars().filter(|c| !c.is_control() && !is_invisible(*c)).collect();
    let name = printable.trim();
    let name = name[..name.floor_char_boundary(MAX_NAME_BYTES)].trim_end();
    (!name.is_empty()).then(|| name.to_owned())
}

/// Characters without width, line separators, and marks that change the direction of the text after them.
fn is_invisible(c: char) -> bool {
    matches!(c, '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn claims(value: Value) -> Claims {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn name_is_short_and_printable() {
        assert_eq!(clean_name(" a\nd\u{202e}a\u{1b} ").as_deref(), Some("ada"));
        assert_eq!(clean_name(&"€".repeat(40)), Some("€".repeat(33)));
        assert_eq!(clean_name("\t "), None);
    }

    #[test]
    fn email_counts_only_if_verified() {
        let email =
            |verified| claims(json!({"email": "a@b.example", "email_verified": verified})).verified_email();
        assert!(email(json!(true)).is_some() && email(json!("true")).is_some());
        assert!(email(json!(false)).is_none() && email(Value::Null).is_none());
    }

    #[test]
    fn groups_are_found_inside_an_object_unless_a_claim_has_the_whole_name() {
        let nested = claims(json!({"realm_access": {"roles": ["a"]}, "x.y": "b", "x": {"y": "c"}}));
        assert_eq!(nested.groups("realm_access.roles"), Ok(Some(vec!["a".into()])));
        assert_eq!(nested.groups("x.y"), Ok(Some(vec!["b".into()])));
        assert!(nested.names().any(|name| name == "realm_access.roles"));
        assert!(claims(json!({"_claim_names": {"groups": "src1"}})).leaves_out("groups"));
    }

    #[test]
    fn groups_are_a_list_or_one_string() {
        let groups = |value| claims(json!({"teams": value})).groups("teams");
        assert_eq!(groups(json!(["a", "b"])), Ok(Some(vec!["a".into(), "b".into()])));
        assert_eq!(groups(json!("a b")), Ok(Some(vec!["a b".into()])));
        assert_eq!(groups(Value::Null), Ok(None));
        assert!(groups(json!([{"name": "a"}])).is_err());
    }
}
