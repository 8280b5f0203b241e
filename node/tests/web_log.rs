//! Tests the page of a job without a browser: windows, search, limits and wrong input.

use regex::Regex;
use serde_json::json;

use crate::support::Alone;

/// Somebody who has signed in after a job has run.
struct Reader {
    node: Alone,
    cookie: String,
    path: String,
}

impl Reader {
    async fn of(script: &str) -> Self {
        let node =
            Alone::with(|config| (config.node.slots, config.runner.max_log_bytes) = (1, 2 << 20)).await;
        node.post("/v1/runs", json!({ "script": script })).await;
        let run = node.run_until(|run| run["outcome"].is_string()).await;
        let cookie = node.session_cookie().await;
        Self { node, cookie, path: format!("/jobs/{}.0", run["id"].as_str().unwrap()) }
    }

    async fn get(&self, query: &str, status: u16) -> String {
        let url = self.node.url(&self.path) + &query.replace("&amp;", "&");
        let answer = self.node.http.get(url).header("cookie", &self.cookie).send().await.unwrap();
        assert_eq!(answer.status(), status, "{query}");
        let page = answer.text().await.unwrap();
        assert!(page.len() < 200_000, "{query}: {} bytes", page.len());
        page
    }

    /// Follows a link from page to page, and returns what a pattern finds in them.
    async fn walk(&self, start: &str, link: &str, pattern: &str) -> Vec<String> {
        let mut next = Some(start.to_owned());
        let mut all = Vec::new();
        while let Some(query) = next {
            let page = self.get(&query, 200).await;
            all.extend(found(pattern, &page));
            next = found(&format!(r#"<p class="{link}"><a href="(.*?)""#), &page).pop();
        }
        all
    }
}

fn found(pattern: &str, page: &str) -> Vec<String> {
    Regex::new(pattern).unwrap().captures_iter(page).map(|one| one[1].to_owned()).collect()
}

#[tokio::test]
async fn links_lead_to_every_line_and_every_match_once() {
    let reader = Reader::of(r"seq 1000; printf 'Ä\033[1mrger (.*\n1002'; exit 3").await;
    let page = reader.get("", 200).await;
    assert_eq!(found(r#"chosen" id="(\w+)"#, &page), ["L1002"]);
    assert!(page.contains("exit code 3"));
    let download = found(r#"href="([^"]*)">Download"#, &page).concat();
    assert!(reader.get(&format!("/../..{download}"), 200).await.starts_with("1\n2\n"));
    let numbers = Vec::from_iter((1..=1000).chain([1002]).map(|number| number.to_string()));
    assert_eq!(reader.walk("?from=0", "later", r"<samp>(\d+)").await, numbers);
    let mut backwards = reader.walk(&format!("?line={}", u64::MAX), "earlier", r"<samp>(\d+)").await;
    backwards.sort_by_key(|number| number.parse::<u64>().unwrap());
    assert_eq!(backwards, numbers);
    let mut query = "?search=00".to_owned();
    for (index, line) in numbers.iter().filter(|number| number.contains("00")).enumerate() {
        let page = reader.get(&query, 200).await;
        assert_eq!(found(r#"chosen" id="L(\d+)"#, &page), [line.as_str()]);
        assert!(page.contains(&format!(">{} of 11 matching lines<", index + 1)), "{page}");
        query = found(r#"rel="next" href="(.*?)""#, &page).concat();
    }
    assert!(query.ends_with("line=100"), "{query}");
    assert!(
        reader.get("?search=00&search_from=901", 200).await.contains("2 matching lines in lines 901 to 1002")
    );
    let marks = found("<mark>(.*?)</mark>", &reader.get("?search=+ärger+(.*", 200).await);
    assert_eq!(marks, [r#"Ä<span class="a-bold">rger (.*</span>"#]);
    assert!(reader.get("?step=1", 200).await.contains(r#"chosen" id="L1""#));
    for (query, lines) in [("?after=1000&of=1", 2), ("?after=1000&of=2", 120), ("?after=9999", 0)] {
        assert_eq!(reader.get(query, 200).await.matches("<samp>").count(), lines, "{query}");
    }
    let long = format!("?search={}", "x".repeat(201));
    for (query, status, cause) in [
        ("?line=-1", 400, "invalid digit"),
        ("?attempt=2", 404, "attempt"),
        ("7", 404, "kept for"),
        (&long, 400, "200 char"),
    ] {
        assert!(reader.get(query, status).await.contains(cause), "{query}");
    }
    reader.node.stop().await;
}

#[tokio::test]
async fn error_between_huge_lines_is_on_a_small_page() {
    let huge = r"head -c 1500000 /dev/zero | tr '\0' x; echo";
    let reader = Reader::of(&format!("{huge}; echo 'error: here'; {huge}; exit 1")).await;
    let page = reader.get("", 200).await;
    assert_eq!(found("error chosen.*?<samp>(.*?)<", &page), ["error: here"]);
    assert!(page.contains("The rest was dropped"));
    assert!(reader.get("?search=X", 200).await.contains("129 matching lines"));
    reader.node.stop().await;
}

#[tokio::test]
async fn urls_are_links_and_no_line_turns_the_page() {
    let reader = Reader::of(r"printf 'see http://example.com/a. \342\200\256txt\n'").await;
    let page = reader.get("", 200).await;
    assert!(page.contains("href=\"http://example.com/a\">http://example.com/a</a>. \u{fffd}txt"), "{page}");
    reader.node.stop().await;
}
