//! Shows services to `docker ps`, `inspect` and `port` with the names and ports of their workflow. Pure.

use std::collections::BTreeMap;

use regex::RegexBuilder;
use serde_json::{Value, json};

use super::body::INIT;
use crate::job_client::JobService;
use crate::sidecar::ServicePort;

/// The filters that ask for what the node's engine does not know.
const OWN_FILTERS: [&str; 4] = ["id", "name", "publish", "expose"];
/// A job chooses the patterns that the node compiles.
const MAX_PATTERN_BYTES: usize = 1 << 16;
/// The init's arguments before the command of a service.
const GUARD: [&str; 2] = ["guard", "/troupe"];
const ANY_ADDRESS: &str = "0.0.0.0";

/// A request for a list of containers.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ListQuery {
    shows_stopped: bool,
    filters: BTreeMap<String, Vec<String>>,
}

/// Reads a switch in a query as Docker does.
pub(super) fn is_on(value: &str) -> bool {
    !matches!(value.trim().to_ascii_lowercase().as_str(), "" | "0" | "no" | "false" | "none")
}

impl ListQuery {
    /// Skips what is invalid, because the job's own engine gets the query first and refuses it.
    pub(super) fn parse(query: &str) -> Self {
        let mut parsed = Self::default();
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            match &*name {
                "all" => parsed.shows_stopped |= is_on(&value),
                "limit" => parsed.shows_stopped |= value.parse().is_ok_and(|limit: i64| limit > 0),
                "filters" => parsed.filters = parse_filters(&value),
                _ => {}
            }
        }
        parsed
    }

    pub(super) fn target_for_engine(&self) -> String {
        let mut filters = self.filters.clone();
        filters.retain(|name, _| !OWN_FILTERS.contains(&name.as_str()));
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.append_pair("all", &self.shows_stopped.to_string());
        format!("/containers/json?{}", query.append_pair("filters", &json!(filters).to_string()).finish())
    }

    /// Reduces the engine's answer to the services that match.
    pub(super) fn select(&self, listed: &Value, services: &[JobService]) -> Value {
        let show = |summary: &Value| {
            let service = services.iter().find(|one| summary["Id"] == *one.container.id)?;
            Some(summarize(summary.clone(), service)).filter(|summary| self.matches(summary, service))
        };
        listed.as_array().into_iter().flatten().filter_map(show).collect()
    }

    fn values(&self, filter: &str) -> &[String] {
        self.filters.get(filter).map_or(&[], Vec::as_slice)
    }

    fn matches(&self, summary: &Value, service: &JobService) -> bool {
        let container = &service.container;
        let is_id = |id: &String| container.id.starts_with(id) || container.names.last() == Some(id);
        let mut names = vec![shown_name(service)];
        names.extend(container.names.first().cloned());
        if container.names.len() == 1 {
            // GitHub names a service after its image, unless it has `--name`.
            let image = summary["Image"].as_str().unwrap_or_default();
            names.push(format!("_{}_", image.replace(|c: char| !c.is_ascii_alphanumeric(), "")));
        }
        let is_name = |pattern: &String| {
            let pattern = RegexBuilder::new(pattern).size_limit(MAX_PATTERN_BYTES).build();
            pattern.is_ok_and(|pattern| names.iter().any(|name| pattern.is_match(name)))
        };
        let has_port = |filter, field| {
            let mut ports = summary["Ports"].as_array().into_iter().flatten();
            ports.any(|port| self.values(filter).iter().any(|range| is_in_range(port, field, range)))
        };
        let is_unset = |filter| self.values(filter).is_empty();
        (is_unset("id") || self.values("id").iter().any(is_id))
            && (is_unset("name") || self.values("name").iter().any(is_name))
            && (is_unset("publish") && is_unset("expose")
                || has_port("publish", "PublicPort")
                || has_port("expose", "PrivatePort"))
    }
}

/// Docker's own client sends the values of a filter as keys, and others send them as a list.
fn parse_filters(text: &str) -> BTreeMap<String, Vec<String>> {
    let values = |values| match values {
        Value::Object(values) => values.keys().cloned().collect(),
        values => serde_json::from_value(values).unwrap_or_default(),
    };
    let filters: BTreeMap<String, Value> = serde_json::from_str(text).unwrap_or_default();
    filters.into_iter().map(|(name, all)| (name, values(all))).collect()
}

/// A range is `FIRST[-LAST][/PROTOCOL]`.
fn is_in_range(port: &Value, field: &str, range: &str) -> bool {
    let (numbers, protocol) = range.split_once('/').unwrap_or((range, "tcp"));
    let (first, last) = numbers.split_once('-').unwrap_or((numbers, numbers));
    let [Ok(first), Ok(last)] = [first, last].map(str::parse::<u64>) else { return false };
    port["Type"] == protocol && port[field].as_u64().is_some_and(|number| (first..=last).contains(&number))
}

fn shown_name(service: &JobService) -> String {
    format!("/{}", service.container.names.first().unwrap_or(&service.container.id))
}

fn protocol(port: ServicePort) -> &'static str {
    if port.udp { "udp" } else { "tcp" }
}

fn summarize(mut summary: Value, service: &JobService) -> Value {
    summary["Names"] = json!([shown_name(service)]);
    let guard = format!("{INIT} {} ", GUARD.join(" "));
    if let Some(command) = summary["Command"].as_str().and_then(|text| text.strip_prefix(&guard)) {
        summary["Command"] = command.into();
    }
    if matches!(summary["State"].as_str(), Some("running" | "paused")) {
        let mut ports = summary["Ports"].as_array().cloned().unwrap_or_default();
        for &(port, at) in &service.ports {
            let exposed = json!({ "PrivatePort": port.container, "Type": protocol(port) });
            ports.retain(|other| *other != exposed);
            ports.push(json!({ "IP": ANY_ADDRESS, "PrivatePort": port.container, "PublicPort": at, "Type": protocol(port) }));
        }
        summary["Ports"] = ports.into();
    }
    summary
}

/// Shows the service's own command in place of the init that runs it.
fn hide_guard(description: &mut Value, image: &Value) {
    let words = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let guarded = words(&description["Config"]["Cmd"]);
    let Some(argv @ [program, args @ ..]) = guarded.strip_prefix(&GUARD.map(Value::from)) else { return };
    let entrypoint =
        Some(words(&image["Config"]["Entrypoint"])).filter(|own| !own.is_empty() && argv.starts_with(own));
    description["Path"] = json!(program);
    description["Args"] = json!(args);
    description["Config"]["Cmd"] = json!(argv[entrypoint.as_ref().map_or(0, Vec::len)..]);
    description["Config"]["Entrypoint"] = json!(entrypoint);
}

/// Completes the engine's answer to `inspect`. `image` is its description of the service's image.
pub(super) fn describe(mut description: Value, image: &Value, service: &JobService) -> Value {
    hide_guard(&mut description, image);
    description["Name"] = shown_name(service).into();
    let mut bindings = BTreeMap::<String, Vec<Value>>::new();
    for &(port, at) in &service.ports {
        let binding = json!({ "HostIp": ANY_ADDRESS, "HostPort": at.to_string() });
        bindings.entry(format!("{}/{}", port.container, protocol(port))).or_default().push(binding);
    }
    for (port, bindings) in bindings {
        description["Config"]["ExposedPorts"][&port] = json!({});
        description["HostConfig"]["PortBindings"][&port] = json!(bindings);
        if description["State"]["Running"] == true {
            description["NetworkSettings"]["Ports"][&port] = json!(bindings);
        }
    }
    description
}

#[cfg(test)]
mod tests {
    use job_protocol::docker_wire::Service;

    use super::*;

    #[test]
    fn filters_see_the_names_and_ports_of_the_workflow() {
        let service = |id: &str, names: &str, at| JobService {
            container: Service { id: id.to_owned(), names: names.split(' ').map(str::to_owned).collect() },
            ports: vec![("80".parse().unwrap(), at)],
        };
        let services = [service("aa", "db troupe-one", 8080), service("bb", "troupe-two", 80)];
        let listed =
            json!(["aa", "bb", "cc"].map(|id| json!({ "Id": id, "Image": "redis:7", "State": "running" })));
        for (filters, expected) in [
            ("", "aa bb"),
            (r#"{"name":{"^/db$":true}}"#, "aa"),
            (r#"{"name":["^db$","("]}"#, "aa"),
            (r#"{"name":["redis"]}"#, "bb"),
            (r#"{"id":["troupe-one","b","c"]}"#, "aa bb"),
            (r#"{"publish":["8000-9000"]}"#, "aa"),
            (r#"{"expose":["80/udp"]}"#, ""),
            (r#"{"expose":["80"],"name":["two"]}"#, "bb"),
        ] {
            let query = ListQuery::parse(&format!("filters={filters}"));
            assert_eq!(query.target_for_engine(), "/containers/json?all=false&filters=%7B%7D");
            let found = query.select(&listed, &services);
            let ids = Vec::from_iter(found.as_array().unwrap().iter().map(|one| one["Id"].as_str().unwrap()));
            assert_eq!(ids.join(" "), expected, "{filters}");
        }
    }
}
