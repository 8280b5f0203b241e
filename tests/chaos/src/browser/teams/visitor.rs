//! Somebody with a browser of their own, whose steps are counted.

use std::cell::RefCell;
use std::net::Ipv4Addr;

use serde_json::json;

use super::gitea::PASSWORD;
use crate::browser::{Browser, audit};
use crate::node::Node;

pub(super) struct Visitor {
    pub(super) name: &'static str,
    pub(super) browser: Browser,
    origin: String,
    /// Each click, and each form that was filled in and sent.
    steps: RefCell<Vec<String>>,
}

impl Visitor {
    /// The browser reaches only the node and Gitea. They have different addresses, so they share no cookie.
    pub(super) async fn start(name: &'static str, node: &Node) -> Self {
        let hosts = [node.address, Ipv4Addr::LOCALHOST].map(|address| (address.to_string(), address));
        let browser = Browser::start(&hosts).await;
        browser.resize(audit::DESKTOP).await;
        Self { name, browser, origin: node.url(), steps: RefCell::default() }
    }

    pub(super) async fn go(&self, path: &str) {
        self.browser.open(&format!("{}{path}", self.origin)).await;
    }

    pub(super) async fn sees(&self, css: &str, words: &str) {
        self.browser
            .wait(&format!("all({}).some(e => e.textContent.includes({}))", json!(css), json!(words)))
            .await;
    }

    /// Returns the page's source, which includes what is hidden.
    pub(super) async fn source(&self) -> String {
        self.browser.wait("document.documentElement.outerHTML").await.as_str().unwrap().to_owned()
    }

    /// Clicks a link or button, and waits for the next page, or until a dialog has opened or closed.
    async fn follow(&self, css: &str, label: &str) {
        self.browser.eval("window.oldDialogs = all('dialog:modal').length").await;
        self.browser.click(css, label).await;
        self.browser.wait("window.oldDialogs !== all('dialog:modal').length").await;
    }

    pub(super) async fn click(&self, css: &str, label: &str) {
        self.follow(css, label).await;
        self.steps.borrow_mut().push(format!("click {label:?}"));
    }

    /// Types into the named fields, and clicks the form's button.
    pub(super) async fn submit(&self, fields: &[(&str, &str)], label: &str) {
        for (name, text) in fields {
            self.browser.type_into(&format!("[name={name}]"), text).await;
        }
        self.follow("form button", label).await;
        let names = Vec::from_iter(fields.iter().map(|(name, _)| *name));
        self.steps.borrow_mut().push(format!("form {label:?} ({})", names.join(", ")));
    }

    /// Goes from Troupe's sign-in page through Gitea's login and consent pages.
    pub(super) async fn sign_in_first_time(&self) {
        self.click("a", "Sign in with gitea").await;
        self.submit(&[("user_name", self.name), ("password", PASSWORD)], "Sign In").await;
        let _errors_of_gitea = self.browser.errors().await;
        self.click("button", "Authorize Application").await;
    }

    /// Prints the steps since the last call.
    pub(super) fn print_steps(&self, goal: &str) {
        let steps = self.steps.take();
        println!("steps of {} {goal}: {} ({})", self.name, steps.len(), steps.join(", "));
    }

    pub(super) fn forget_steps(&self) {
        self.steps.take();
    }
}
