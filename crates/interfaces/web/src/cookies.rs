//! Reads and writes the cookies of the pages.

use api::Api;
use api::request::{Channel, Request};
use warp::http::{HeaderValue, header};
use warp::reply::Response;

pub(super) struct Cookie {
    /// The end of the cookie's name.
    pub(super) suffix: &'static str,
    pub(super) path: &'static str,
    pub(super) seconds: u64,
}

impl Cookie {
    /// The name includes the cluster id, because browsers share cookies between all ports of a host.
    fn name(&self, api: &Api) -> String {
        let cluster = api.queries(None).cluster_id().map_or(0, |cluster| cluster.0 as u32);
        format!("troupe_{cluster:08x}{}", self.suffix)
    }

    pub(super) fn read(&self, api: &Api, request: &Request) -> Option<String> {
        let start = self.name(api) + "=";
        // Decode lossily, because other programs on this host may set cookies that are not ASCII.
        let lines = request
            .headers
            .get_all(header::COOKIE)
            .iter()
            .map(|line| String::from_utf8_lossy(line.as_bytes()));
        let cookies = lines.collect::<Vec<_>>().join(";");
        cookies.split(';').find_map(|cookie| cookie.trim().strip_prefix(&start)).map(str::to_owned)
    }

    pub(super) fn set(&self, api: &Api, request: &Request, value: &str, mut response: Response) -> Response {
        let (origin, prefix) = api.public_origin_and_path();
        let public_host = origin.strip_prefix("https://");
        let is_https = api.http.is_tls()
            || request.channel == Channel::Https
            || request.header("x-forwarded-proto") == Some("https")
            || public_host.is_some_and(|host| request.header("host") == Some(host));
        let name = self.name(api);
        let secure = if is_https { "; Secure" } else { "" };
        // The other programs on a shared host must not get the cookie.
        let path = if self.path == "/" && !prefix.is_empty() {
            prefix.to_owned()
        } else {
            format!("{prefix}{}", self.path)
        };
        let seconds = self.seconds;
        // Use `SameSite=Lax`, so that the cookie is sent when the forge links or redirects to a page.
        let cookie =
            format!("{name}={value}; Path={path}; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}");
        if let Ok(cookie) = HeaderValue::from_str(&cookie) {
            response.headers_mut().append(header::SET_COOKIE, cookie);
        }
        response
    }

    pub(super) fn clear(&self, api: &Api, request: &Request, response: Response) -> Response {
        Self { seconds: 0, ..*self }.set(api, request, "", response)
    }
}

/// Returns whether the request came to the host of the URL to which forges send browsers back. Only there do they
/// bring their cookies along. Can be wrongly false behind a proxy that rewrites `Host`.
pub(super) fn is_on_host_of(url: &str, request: &Request) -> bool {
    let Ok(base) = url::Url::parse(url) else { return true };
    let here =
        url::Url::parse(&format!("{}://{}", base.scheme(), request.header("host").unwrap_or_default()));
    here.is_ok_and(|here| here.origin() == base.origin())
}
