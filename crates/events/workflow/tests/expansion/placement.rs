//! What jobs ask of their nodes, and the hints for their images.

use domain::{EventKind, JobDecision, Requirements};
use workflow::graph::Outcome;

use super::{decided, job, pushed};
use crate::support::{Tree, event, lint, run_of};

/// The job `b` has these keys in `x-troupe`, from line 5, column 7. `more` is another key of it.
fn file(keys: &str, more: &str) -> String {
    let keys = keys.replace('\n', "\n      ");
    let rest = "    runs-on: x\n    steps: [{run: x}]";
    format!("on: push\njobs:\n  b:\n    x-troupe:\n      {keys}\n    {more}\n{rest}\n  a:\n{rest}\n")
}

fn requiring(require: &str, prefer: &[&str]) -> Requirements {
    let parse = |text: &&str| text.parse().expect("a valid condition");
    Requirements {
        require: Some(parse(&require)),
        prefer: prefer.iter().map(parse).collect(),
        ..Requirements::default()
    }
}

#[test]
fn keys_become_requirements() {
    let keys = "require: zone in [a, b] && !spot\nprefer: [ssd, '!old']\ntolerate: gpu\npreemptible: True\n\
                resources: {disk: 20Gi, devices: {gpu: 2}}";
    let run = pushed(&file(keys, ""), &Tree::default());
    let expected = Requirements {
        tolerate: ["gpu".to_owned()].into(),
        disk_mib: 20_480,
        devices: [("gpu".into(), 2)].into(),
        preemptible: true,
        ..requiring("zone in [a, b] && !spot", &["ssd", "!old"])
    };
    assert_eq!(job(&run, "b").requirements, expected.stored());
    assert!(job(&run, "a").requirements.is_none(), "release 0.1 must be able to read other jobs");
}

#[test]
fn requirements_use_the_matrix_and_outputs_of_earlier_jobs() {
    let matrix = "strategy: {matrix: {arch: [arm64, amd64], include: [{arch: arm64, likes: [ssd, new]}]}}";
    let run = pushed(
        &file("require: arch == ${{ matrix.arch }}\nprefer: ${{ matrix.likes }}", matrix),
        &Tree::default(),
    );
    assert_eq!(run.jobs[2].requirements, requiring("arch == arm64", &["ssd", "new"]).stored());
    assert_eq!(run.jobs[3].requirements, requiring("arch == amd64", &[]).stored());

    let run = pushed(&file("require: name == ${{ needs.a.outputs.node }}", "needs: a"), &Tree::default());
    let decision = decided(&run, "b", &[("node", "n2")], Outcome::Success);
    let JobDecision::Become { jobs, .. } = &decision else { panic!("{decision:?}") };
    assert_eq!(jobs[0].requirements, requiring("name == n2", &[]).stored());
}

#[test]
fn linter_reports_mistakes_with_their_place() {
    const TAG: &str = "YAML reads a leading ! as a tag: put the value in quotes";
    for (keys, place, words) in [
        ("require: arch = arm64", "5:16:", "expected `==` at character 6"),
        ("require: [ssd, gpu]", "5:16:", "is a list, expected a condition such as"),
        ("require:", "5:", "x-troupe.require is empty"),
        ("require: ${{ secrets.A }}", "5:16:", "Allowed here: github, inputs"),
        ("prefer: [a, b, c, d, e, f, g, h, i]", "5:40:", "more than 8 entries"),
        ("tolerate: gpu, spot", "5:17:", "invalid taint \"gpu, spot\""),
        ("requires: ssd", "5:7:", "Did you mean \"require\"?"),
        ("preemptible: yes", "5:20:", "expected true or false"),
        ("resources: {disk: 20 gigs}", "5:25:", "a size such as 512Mi, 20Gi or 1.5g"),
        ("resources: {devices: {gpu: all}}", "5:34:", "a whole number from 1 to 256"),
        ("resources: {devices: {GPU: 1}}", "5:29:", "invalid kind of device"),
        ("require: ! ssd", "5:", TAG),
        ("require: !ssd && gpu", "5:", TAG),
        ("require: !ssd || gpu", "5:", TAG),
        ("prefer: [!ssd]", "5:", TAG),
        ("require: !ssd", "5:16:", TAG),
    ] {
        let error = lint(file(keys, "").as_bytes()).expect_err(keys)[0].to_string();
        assert!(error.starts_with(place) && error.contains(words), "{keys}: {error}");
    }
}

#[test]
fn computed_mistake_fails_the_run_with_its_place() {
    for value in ["arch == ${{ matrix.typo }}", "${{ matrix.typo }}", "${{ fromJSON('[1]') }}"] {
        let push = event(EventKind::Push, "refs/heads/main");
        let error =
            run_of(&file(&format!("require: {value}"), ""), &push, &Tree::default()).error.expect(value);
        assert!(error.starts_with("ci.yml:5:16: x-troupe.require "), "{error}");
    }
}

#[test]
fn job_has_an_image_hint_if_its_image_is_known() {
    for (more, hint) in [
        ("", None),
        ("container: alpine", Some("alpine:latest")),
        ("container: {image: 'node:${{ github.actor }}'}", Some("node:ada")),
        ("container: node:${{ needs.a.outputs.version }}\n    needs: a", None),
    ] {
        let run = pushed(&file("priority: 1", more), &Tree::default());
        assert_eq!(job(&run, "b").image.as_deref(), hint, "{more}");
    }
}

#[test]
fn spellings_of_an_image_have_one_hint() {
    for (image, hint) in [
        ("alpine:latest", Some("alpine:latest")),
        ("docker://hub.example/library/alpine", Some("alpine:latest")),
        ("localhost:5000/acme/web", Some("acme/web:latest")),
        ("acme/web:1@sha256:ab", Some("acme/web@sha256:ab")),
        ("", None),
        ("node:${{ matrix.version }}", None),
        (&"a".repeat(510), None),
    ] {
        assert_eq!(workflow::image_hint(image).as_deref(), hint, "{image}");
    }
}
