//! Checks a page at two widths and in both colour schemes, and keeps pictures of it.

use std::fs;
use std::path::PathBuf;

use serde_json::json;

use super::Browser;
use crate::binary;

pub const DESKTOP: (u32, u32) = (1280, 800);
pub const PHONE: (u32, u32) = (375, 740);
const SERIOUS: &str =
    "found => found.violations.filter(rule => ['serious', 'critical'].includes(rule.impact))
    .map(({ id, nodes }) => `${id}: ${nodes[0].html} ${nodes[0].failureSummary}`)";

pub struct Audit {
    axe: String,
    pictures: PathBuf,
    /// Whether a picture shows the whole page, or only what is on the screen.
    has_whole_pages: bool,
    /// Of all pages so far, so that one run of a test shows them all.
    pub faults: Vec<String>,
}

impl Audit {
    /// Installs axe-core if it is missing.
    #[must_use]
    pub fn new(pictures: PathBuf) -> Self {
        let installed = binary::script("axe-core.sh", &[]);
        assert!(installed.status.success(), "{}", String::from_utf8_lossy(&installed.stderr));
        let axe = fs::read_to_string(String::from_utf8(installed.stdout).unwrap().trim()).unwrap();
        fs::create_dir_all(&pictures).unwrap();
        Self { axe, pictures, has_whole_pages: false, faults: Vec::new() }
    }

    #[must_use]
    pub fn with_whole_pages(self) -> Self {
        Self { has_whole_pages: true, ..self }
    }

    /// Checks the open page. An element with the class `injected` counts as a user's text that became HTML.
    pub async fn check(&mut self, browser: &Browser, name: &str) {
        // A live page must not replace the elements that axe-core is looking at.
        let toggle_updates = "one('main').toggleAttribute('data-keep')";
        browser.eval(toggle_updates).await;
        browser.devtools("Runtime.evaluate", json!({ "expression": self.axe })).await;
        // The rules are slow, so they run once for each width and each scheme. The last form stays.
        for (device, size, scheme, runs_axe) in [
            ("desktop", DESKTOP, "dark", false),
            ("phone", PHONE, "dark", true),
            ("phone", PHONE, "light", false),
            ("desktop", DESKTOP, "light", true),
        ] {
            let form = format!("{name}-{device}-{scheme}");
            browser.resize(size).await;
            browser.prefer(scheme).await;
            if self.has_whole_pages {
                let height = browser.eval("document.documentElement.scrollHeight").await;
                browser.resize((size.0, height.as_u64().unwrap() as u32)).await;
            }
            browser.screenshot(&self.pictures.join(format!("{form}.png"))).await;
            if browser.eval("document.documentElement.scrollWidth > innerWidth").await == true {
                self.faults.push(format!("{form}: scrolls sideways"));
            }
            if runs_axe {
                let run =
                    format!("axe.run({{ preload: false, resultTypes: ['violations'] }}).then({SERIOUS})");
                let found = browser.eval(&run).await;
                self.faults.extend(found.as_array().unwrap().iter().map(|fault| format!("{form}: {fault}")));
            }
        }
        if browser.eval("all('.injected, [href^=javascript]').length").await != 0 {
            self.faults.push(format!("{name}: a user's text became HTML"));
        }
        browser.eval(toggle_updates).await;
        self.faults.extend(browser.errors().await.iter().map(|error| format!("{name}: {error}")));
    }
}
