//! Metrics: names and types as they are described, labels as the code gives them, and of labels with a closed set of values those that
//! were seen.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;

use metrics::{Counter, Gauge, Histogram, Key, KeyName, Metadata, Recorder, SharedString, Unit};

use super::facts::Facts;

/// Labels whose values are names or bounds, each cluster's or build's own.
const OPEN: [&str; 5] = ["actor", "commit", "le", "node", "version"];

/// What `/metrics` answers, and what else a node would count.
pub fn facts(text: &str) -> Facts {
    let mut facts = scraped(text);
    let described = Described::default();
    metrics::with_local_recorder(&described, node::telemetry::describe);
    let described = described.0.into_inner().unwrap();
    described.iter().for_each(|(name, kind)| facts.offer(format!("{name} is {kind}")));
    for (name, label) in labels() {
        assert!(described.contains_key(&name), "{name} is not described");
        facts.offer(format!("{name} has {label}"));
    }
    facts
}

/// What `/metrics` answers.
pub fn scraped(text: &str) -> Facts {
    let mut facts = Facts::default();
    for line in text.lines() {
        if let Some((name, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            facts.offer(format!("{name} is {kind}"));
        } else if let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) {
            let name =
                ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end)).unwrap_or(name);
            let labels = labels.rsplit_once('}').unwrap().0;
            for (label, value) in labels.split(',').filter_map(|pair| pair.split_once('=')) {
                if !OPEN.contains(&label) {
                    facts.offer(format!("{name} has {label}={value}"));
                }
            }
        }
    }
    facts
}

/// Names and types.
#[derive(Default)]
struct Described(Mutex<BTreeMap<String, &'static str>>);

impl Described {
    fn add(&self, name: &KeyName, kind: &'static str) {
        self.0.lock().unwrap().insert(name.as_str().to_owned(), kind);
    }
}

impl Recorder for Described {
    fn describe_counter(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
        self.add(&name, "counter");
    }

    fn describe_gauge(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
        self.add(&name, "gauge");
    }

    fn describe_histogram(&self, name: KeyName, _: Option<Unit>, _: SharedString) {
        self.add(&name, "histogram");
    }

    fn register_counter(&self, _: &Key, _: &Metadata<'_>) -> Counter {
        Counter::noop()
    }

    fn register_gauge(&self, _: &Key, _: &Metadata<'_>) -> Gauge {
        Gauge::noop()
    }

    fn register_histogram(&self, _: &Key, _: &Metadata<'_>) -> Histogram {
        Histogram::noop()
    }
}

/// Metrics with their labels, as in `counter!(NAME, "label" => value)`: some are given only when something goes wrong.
fn labels() -> Vec<(String, String)> {
    let mut code = String::new();
    for krate in [
        "actors",
        "crates/interfaces/api",
        "crates/jobs/attempt",
        "crates/jobs/container-executor",
        "crates/output/storage",
        "crates/reuse/spares",
        "node",
        "raft-store",
    ] {
        read(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(krate).join("src"), &mut code);
    }
    let name_of = |constant: &str| {
        let (_, rest) = code.split_once(&format!("const {constant}: &str = \""))?;
        Some(rest.split('"').next()?.to_owned())
    };
    let mut found = Vec::new();
    for call in ["counter!(", "gauge!(", "histogram!("].into_iter().flat_map(|name| code.split(name).skip(1))
    {
        let arguments = call.split(");").next().unwrap().split(").").next().unwrap();
        let Some((constant, labels)) = arguments.split_once(',') else { continue };
        let Some(name) = name_of(constant.trim()) else { continue };
        let mut before: Vec<_> = labels.split("\" =>").collect();
        before.pop();
        found.extend(before.iter().map(|text| (name.clone(), text.rsplit('"').next().unwrap().to_owned())));
    }
    found
}

fn read(folder: &Path, code: &mut String) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => read(&path, code),
            false => *code += &std::fs::read_to_string(&path).unwrap(),
        }
    }
}
