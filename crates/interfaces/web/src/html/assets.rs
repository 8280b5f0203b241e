//! The style sheets, scripts and icon that are embedded in the binary.

/// A static file that is served under `/assets/`.
#[derive(Debug)]
pub struct Asset {
    pub name: &'static str,
    pub content_type: &'static str,
    pub text: &'static str,
}

pub(crate) const CSS: &str = "text/css; charset=utf-8";
pub(crate) const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

macro_rules! asset {
    ($name:literal $(+ $part:literal)*, $content_type:expr) => {
        Asset {
            name: $name,
            content_type: $content_type,
            text: concat!(
                include_str!(concat!("../../assets/", $name)),
                $(include_str!(concat!("../../assets/", $part)),)*
            ),
        }
    };
}

/// The assets that every page loads.
pub(crate) const COMMON: &[Asset] = &[
    asset!("app.css" + "repo.css" + "run.css" + "search.css" + "admin.css" + "capacity.css", CSS),
    asset!("app.js", JAVASCRIPT),
    asset!("controls.js", JAVASCRIPT),
    asset!("icon.svg", "image/svg+xml"),
];

/// The additional assets of a job's log page.
pub const LOG: &[Asset] = &[asset!("log.css", CSS), asset!("log.js", JAVASCRIPT)];
/// Only the log's style sheet, for pages that show log excerpts.
pub const LOG_STYLE: &[Asset] = LOG.split_at(1).0;
/// The script that is added to the HTML files of artifacts.
pub(crate) const REPORT: &Asset = &asset!("report.js", JAVASCRIPT);
pub(crate) const FIND: &[Asset] = &[asset!("find.js", JAVASCRIPT)];
pub(crate) const LOG_SEARCH: &[Asset] = &[asset!("log-search.js", JAVASCRIPT)];

#[must_use]
pub fn find(name: &str) -> Option<&'static Asset> {
    COMMON.iter().chain(LOG).chain(FIND).chain(LOG_SEARCH).chain([REPORT]).find(|asset| asset.name == name)
}

impl Asset {
    /// Returns a checksum of the content. It is part of the asset's URL, so browsers can cache the asset for
    /// ever.
    #[must_use]
    pub fn version(&self) -> String {
        format!("{:08x}", crc32fast::hash(self.text.as_bytes()))
    }

    pub(crate) fn url(&self) -> String {
        format!("/assets/{}?v={}", self.name, self.version())
    }
}
