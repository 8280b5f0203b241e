//! Generates the page of settings from the output of `troupe config reference`.

use super::assert_page_is_current;

const HEADER: &str = "# Settings

<!-- Generated from the configuration's types. Do not edit: TROUPE_GOLDEN=write cargo nextest run -p node manual:: -->

A node reads its settings from one TOML file, usually `/etc/troupe/troupe.toml`. For example, this
sets `node.slots`:

```toml
[node]
slots = 8
```

An environment variable such as `TROUPE_NODE__SLOTS` overrides the file. Restart the node after a
change. Some settings [must be the same on all peers](../operations/cluster.md#settings-of-the-whole-cluster).
";

#[test]
fn page_of_settings_is_current() {
    let reference = node::config::reference();
    let mut page = HEADER.to_owned();
    let mut section = "";
    let mut comment = Vec::new();
    for line in reference.lines() {
        if let Some(text) = line.strip_prefix('#') {
            comment.push(text.trim());
            continue;
        }
        let meaning = comment.join(" ");
        comment.clear();
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']');
            page += &format!("\n## `{section}`\n\n{meaning}\n\n");
        } else if !line.is_empty() {
            let (key, _) = line.split_once(" = ").expect("each setting takes one line");
            // The default repeats the key, so that the site's search also finds it without its section.
            page += &format!("- **`{section}.{key}`**: {meaning}\n  Default: `{line}`\n");
        }
    }
    assert_page_is_current("docs/reference/settings.md", &page);
}
