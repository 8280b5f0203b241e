//! Lets the pages work below the path of `http.public_url`. They are written for the root, and this module moves their
//! links at the edge, so that no page can forget to.

use http_body_util::BodyExt;
use warp::http::header;
use warp::reply::Response;

use crate::reply;

const URL_ATTRIBUTES: [&str; 3] = [" href=\"", " src=\"", " action=\""];

/// Removes the prefix from a request's path. A proxy may have done so already.
#[must_use]
pub fn strip<'a>(prefix: &str, path: &'a str) -> &'a str {
    path.strip_prefix(prefix).filter(|rest| rest.is_empty() || rest.starts_with('/')).unwrap_or(path)
}

/// Puts the prefix before the paths in a page or a redirect.
pub async fn add(prefix: &str, response: Response) -> Response {
    if prefix.is_empty() {
        return response;
    }
    let value = |name| response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let location = value(header::LOCATION);
    if is_local(location) {
        let moved = format!("{prefix}{}", strip(prefix, location));
        return reply::with_header(response, header::LOCATION, &moved);
    }
    // A download may be HTML, too, but is no page.
    if !value(header::CONTENT_TYPE).starts_with("text/html") || !value(header::CONTENT_DISPOSITION).is_empty()
    {
        return response;
    }
    let (head, body) = response.into_parts();
    let page = body.collect().await.map(|all| all.to_bytes()).unwrap_or_default();
    let mut moved = Response::new(move_links(prefix, &String::from_utf8_lossy(&page)).into());
    *moved.status_mut() = head.status;
    *moved.headers_mut() = head.headers;
    moved
}

fn is_local(url: &str) -> bool {
    url.starts_with('/') && !url.starts_with("//")
}

/// Looks only within tags. Text has its `<` escaped, and the value of an attribute its quotes.
#[doc(hidden)]
pub fn move_links(prefix: &str, page: &str) -> String {
    let prefix = maud::html! { (prefix) }.into_string();
    let mut moved = String::with_capacity(page.len() + 4096);
    for part in page.split_inclusive('<') {
        let (mut tag, text) = part.split_at(part.find('>').unwrap_or(0));
        while let Some(start) =
            URL_ATTRIBUTES.iter().filter_map(|name| Some(tag.find(name)? + name.len())).min()
        {
            moved.extend([&tag[..start], if is_local(&tag[start..]) { &prefix } else { "" }]);
            tag = &tag[start..];
        }
        moved.extend([tag, text]);
    }
    moved
}
