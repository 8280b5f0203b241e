//! Uses and checks the pages that the story does not pass.

use super::visitor::Visitor;
use super::{RENAMED_REPO, Story};

impl Story {
    async fn check_all(&mut self, visitor: &Visitor, base: &str, pages: &[(&str, &str)]) {
        for (name, rest) in pages {
            visitor.go(&format!("{base}{rest}")).await;
            self.check(visitor, name).await;
        }
    }

    pub(super) async fn tour_maintainer_pages(&mut self, lead: &Visitor) {
        let settings = format!("/settings/{RENAMED_REPO}");
        let environment = [("name", "production"), ("reviewers", "ada\ngroup:acme/leads"), ("refs", "main")];
        for (name, fields) in [
            ("variable", &[("name", "REGION"), ("value", "eu-west-1")][..]),
            ("environment", &environment),
            ("notification", &[("name", "team-chat"), ("url", "https://chat.example.com/hooks/builds")]),
        ] {
            lead.go(&settings).await;
            lead.click("a", &format!("Add {name}")).await;
            self.check(lead, name).await;
            lead.submit(fields, "Save").await;
            lead.sees("h1, .row", fields[0].1).await;
        }
        self.check(lead, "notification-saved").await;
        let dialogs = [
            ("settings-environment", "?environment=production"),
            ("remove-secret", "?form=remove-secret&name=DEPLOY_KEY"),
            ("remove-caches", "?form=remove-caches"),
            ("visibility", "?form=visibility"),
            ("disable", "?form=disable"),
        ];
        self.check_all(lead, &settings, &dialogs).await;
        for (name, button, result) in [
            ("credentials", "Try credentials", "The token for commit statuses is accepted"),
            ("repair-webhook", "Repair webhook", "The webhook is set up"),
        ] {
            lead.go(&settings).await;
            lead.click("button", button).await;
            lead.sees(".notice", result).await;
            self.check(lead, name).await;
        }
        lead.go("/migrate?target=acme").await;
        lead.sees(".row", "runs here").await;
        self.check(lead, "migrate").await;
        let pages = [("enable", "/enable"), ("repos", "/repos"), ("overview", "/"), ("account", "/account")];
        self.check_all(lead, "", &pages).await;
        lead.click("a", "Revoke").await;
        self.check(lead, "revoke").await;
        lead.go("/audit").await;
        self.check_refusal(lead, "forbidden").await;
    }

    pub(super) async fn tour_administrator_pages(&mut self, administrator: &Visitor, lead: &Visitor) {
        administrator.go("/people").await;
        administrator.click("a", "Give role").await;
        self.check(administrator, "give-role").await;
        let role = [("who", "group:acme/leads"), ("role", "maintainer"), ("repos", "acme/*")];
        administrator.submit(&role, "Give role").await;
        administrator.sees(".row", "acme/*").await;
        administrator.sees(".row .error", "No access").await;
        self.check(administrator, "people").await;
        for (name, button) in [("take-role", "Take away"), ("remove-person", "Remove")] {
            administrator.click("a", button).await;
            self.check(administrator, name).await;
            administrator.click("a", "Back").await;
        }
        self.share_a_secret(lead).await;

        administrator.go("/connections").await;
        administrator.click("button", "Check").await;
        administrator.sees(".row", "call the forge").await;
        self.check(administrator, "connection-check").await;
        let pages = [
            ("connections", ""),
            ("connection-edit", "/gitea/edit"),
            ("connection-remove", "/gitea/remove"),
            ("connect-gitlab", "/new?kind=gitlab"),
            ("connect-oidc", "/new?kind=oidc"),
            ("connect-github", "/new?kind=github"),
        ];
        self.check_all(administrator, "/connections", &pages).await;
        // This only asks that address about the owner, and builds the form that would go there.
        administrator.submit(&[("url", &self.gitea.url), ("groups", "acme")], "Continue").await;
        administrator.sees("h1", "Create the GitHub App").await;
        self.check(administrator, "github-app").await;
        administrator.go("/connections/new?kind=forgejo").await;
        let fields = [("url", self.gitea.url.as_str()), ("token", "a-wrong-token"), ("groups", "acme")];
        administrator.submit(&fields, "Connect").await;
        administrator.sees("[role=alert]", "token").await;
        self.check_refusal(administrator, "connect-refused").await;

        administrator.go("/audit").await;
        for action in ["connection.put", "sign_in", "repo.enable", "secret.put", "job.secrets", "role.put"] {
            administrator.sees("main", action).await;
        }
        self.check(administrator, "audit").await;
    }

    /// Needs the role for the prefix.
    async fn share_a_secret(&mut self, lead: &Visitor) {
        let settings = format!("/settings/{RENAMED_REPO}");
        lead.go(&settings).await;
        lead.click("a", "acme/*").await;
        lead.click("a", "Add secret").await;
        lead.submit(&[("name", "REGISTRY_TOKEN"), ("value", "for-all-of-acme")], "Save").await;
        self.check(lead, "settings-prefix").await;
        lead.go(&settings).await;
        lead.sees(".row", "REGISTRY_TOKEN").await;
        self.check(lead, "settings").await;
    }
}
