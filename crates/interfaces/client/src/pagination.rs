//! Fetches lists page by page until there are as many entries as requested.

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::api_client::Reply;
use super::{Client, Failure, output, table};
use api_model::page::{self, Page};
use api_model::{Code, Operation, Problem};

#[derive(Debug, Clone, Copy, clap::Args)]
pub struct Limit {
    /// Show at most this many entries.
    #[arg(long, short = 'L', value_name = "N", default_value_t = Limit::default().limit, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
}

impl Limit {
    pub const ALL: Self = Self { limit: u32::MAX };

    pub fn count(self) -> usize {
        self.limit as usize
    }

    /// Cuts a list that was put together here, and says so.
    pub fn apply<T>(self, items: &mut Vec<T>) {
        if items.len() > self.count() {
            items.truncate(self.count());
            report_more(items.len());
        }
    }
}

impl Default for Limit {
    fn default() -> Self {
        Self { limit: 50 }
    }
}

/// Fetches up to `limit` entries and merges them into one page. `page_request` builds each request from a
/// page size and a cursor.
pub async fn fetch<T, O: Operation<Body = (), Answer = Page<T>>>(
    client: &Client,
    Limit { limit }: Limit,
    page_request: impl Fn(Option<usize>, Option<String>) -> O,
) -> Result<Reply<Page<T>>, Failure> {
    let limit = limit as usize;
    let mut items = Vec::new();
    let mut next = None;
    loop {
        let size = (limit - items.len()).min(page::MAX_LIMIT);
        let page = client.call(&page_request(Some(size), next)).await?.raw_page()?;
        let is_empty = page.items.is_empty();
        items.extend(page.items);
        items.truncate(limit);
        next = page.next;
        if next.is_none() || is_empty || items.len() >= limit {
            return Ok(Reply::new(json!(Page { items, next }), client.addr()));
        }
    }
}

pub fn report_more(shown: usize) {
    output::notice(&format!("there are more than these {shown}; use --limit N to see N"));
}

/// Describes how to print a list of API objects as a table.
pub struct ListFormat<'a, T> {
    /// Plural name of the entries, as in "no runs".
    pub noun: &'a str,
    pub columns: &'a [&'a str],
    /// Converts an entry to a table row.
    pub row: &'a dyn Fn(T) -> Vec<String>,
}

impl<T: DeserializeOwned> ListFormat<'_, T> {
    /// Prints the entry that has `name` in one of the JSON fields `keys`, with a line for each column. Ignores case.
    pub fn print_one(
        &self,
        list: &Reply<Page<T>>,
        keys: &[&str],
        name: &str,
        json: bool,
    ) -> Result<(), Failure> {
        let has_name = |item: &Value| {
            keys.iter().any(|key| {
                item[key].as_str().is_some_and(|own| own.to_lowercase() == name.trim().to_lowercase())
            })
        };
        let found =
            list.raw_page()?.items.into_iter().zip(list.parse()?.items).filter(|(raw, _)| has_name(raw));
        let (raw, items): (Vec<_>, Vec<_>) = found.unzip();
        match &raw[..] {
            [] => {
                Err(Problem::new(Code::NotFound, format!("none of the {} is named {name:?}", self.noun))
                    .into())
            }
            [one] if json => output::print_json(one),
            [_] => items.into_iter().try_for_each(|item| {
                table::print_fields(&Vec::from_iter(self.columns.iter().copied().zip((self.row)(item))))
            }),
            _ => {
                let ids = Vec::from_iter(raw.iter().filter_map(|item| item["id"].as_str())).join(", ");
                Err(Problem::invalid(
                    "name",
                    format!("several {} have it; use one of the ids {ids}", self.noun),
                )
                .into())
            }
        }
    }

    /// Prints the list as a table or as JSON. Adds a notice on stderr if the table is empty or truncated.
    pub fn print(&self, list: &Reply<Page<T>>, json: bool) -> Result<(), Failure> {
        let Page { items, next } = list.raw_page()?;
        if json {
            output::print_json(list)?;
        } else if items.is_empty() {
            output::notice(&format!("no {}", self.noun));
        } else {
            table::print(self.columns, list.parse()?.items.into_iter().map(self.row))?;
        }
        if next.is_some() {
            report_more(items.len());
        }
        Ok(())
    }
}
