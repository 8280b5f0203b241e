//! Learns the cluster's URLs from its answers.

use std::sync::PoisonError;

use reqwest::Response;

use super::{Client, base_urls, is_loopback};

impl Client {
    /// Returns the URL of a web page. It works from other machines too, if the cluster has such an address.
    #[must_use]
    pub fn page_url(&self, path: &str, query: &[(&str, String)]) -> String {
        let query = url::form_urlencoded::Serializer::new(String::new()).extend_pairs(query).finish();
        let separator = if query.is_empty() { "" } else { "?" };
        let urls = self.cluster_urls();
        let for_links = urls.first().filter(|url| is_loopback(self.addr()) && !is_loopback(url));
        format!("{}{path}{separator}{query}", for_links.map_or(self.addr(), String::as_str))
    }

    pub(crate) fn cluster_urls(&self) -> Vec<String> {
        self.cluster_urls.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub(super) fn learn_urls(&self, response: &Response) {
        let Some(Ok(header)) = response.headers().get(api_model::URLS_HEADER).map(|value| value.to_str())
        else {
            return;
        };
        let Ok(mut urls) = base_urls(&Vec::from_iter(header.split(' ').map(str::to_owned)), None) else {
            return;
        };
        // A peer's loopback is another than this machine's.
        urls.retain(|url| is_loopback(self.addr()) || !is_loopback(url));

        let mut known = self.cluster_urls.lock().unwrap_or_else(PoisonError::into_inner);
        if *known != urls && self.is_saved {
            // The command itself has worked, and the next one tries again.
            drop(crate::saved_logins::SavedLogins::record_peers(&self.token, &urls));
        }
        *known = urls;
    }
}
