//! The style sheets, scripts and icon that are part of the binary.

/// A file below `/assets/`.
#[derive(Debug)]
pub struct Asset {
    pub name: &'static str,
    pub content_type: &'static str,
    pub text: &'static str,
}

pub(crate) const CSS: &str = "text/css; charset=utf-8";
pub(crate) const JAVASCRIPT: &str = "text/javascript; charset=utf-8";

macro_rules! asset {
    ($name:literal, $content_type:expr) => {
        Asset {
            name: $name,
            content_type: $content_type,
            text: include_str!(concat!("../../assets/", $name)),
        }
    };
}

/// What every page loads.
pub(crate) const COMMON: &[Asset] =
    &[asset!("app.css", CSS), asset!("app.js", JAVASCRIPT), asset!("icon.svg", "image/svg+xml")];

/// What the page of a job loads.
pub const LOG: &[Asset] = &[asset!("log.css", CSS), asset!("log.js", JAVASCRIPT)];
/// Enough for an excerpt of a log.
pub const LOG_STYLE: &[Asset] = LOG.split_at(1).0;

#[must_use]
pub fn find(name: &str) -> Option<&'static Asset> {
    COMMON.iter().chain(LOG).find(|asset| asset.name == name)
}

impl Asset {
    /// Changes with the text, so that browsers may keep each version for ever.
    #[must_use]
    pub fn version(&self) -> String {
        format!("{:08x}", crc32fast::hash(self.text.as_bytes()))
    }

    pub(crate) fn url(&self) -> String {
        format!("/assets/{}?v={}", self.name, self.version())
    }
}
