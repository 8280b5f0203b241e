//! Parsing references to runs, jobs and attempts, such as `demo#12/test`.

use client::internals::reference::{Error, JobName, Reference, RunName};

const ID: &str = "01J9ZC3V5W6X7Y8Z9A0B1C2D3E";

#[test]
fn references_are_parsed_in_every_form() {
    let index = |n| Some(JobName::Index(n));
    let text = |name: &str| Some(JobName::Text(name.to_owned()));
    for (given, run, job, attempt) in [
        (" 01j9zc3v5w6x7y8z9a0b1c2d3e\r\n", ID, None, None),
        ("01j9z", "01J9Z", None, None),
        ("newest/test", "newest", text("test"), None),
        ("newest/app#1", "newest/app#1", None, None),
        ("01j9z.3/2", "01J9Z", index(3), Some(2)),
        ("01j9z/shard #2", "01J9Z", text("shard #2"), None),
        ("ID/c#", ID, text("c#"), None),
        ("acme/web.js#12", "acme/web.js#12", None, None),
        ("demo#ci.yml:7", "demo#ci.yml:7", None, None),
        ("#1.yml:7.2/3", "#1.yml:7", index(2), Some(3)),
        ("demo#CI: Größe:7/node:20", "demo#CI: Größe:7", text("node:20"), None),
        ("demo#12/node:20", "demo#12", text("node:20"), None),
        ("01/app#12.1", "01/app#12", index(1), None),
        ("demo#12/call/test (3.9)", "demo#12", text("call/test (3.9)"), None),
        ("https://ci.example/troupe/runs/ID/#jobs", ID, None, None),
        ("http://a:7070/v1/runs/ID", ID, None, None),
        ("http://a:7070/jobs/ID.1?line=4&attempt=2#L4", ID, index(1), Some(2)),
    ] {
        let found: Reference = given.replace("ID", ID).parse().unwrap();
        assert_eq!((found.run.to_string().as_str(), found.job, found.attempt), (run, job, attempt));
    }
}

#[test]
fn invalid_references_say_which_part_is_wrong() {
    for (given, error) in [
        ("", Error::Run),
        ("test", Error::Run),
        ("01ü", Error::Run),
        ("ID0", Error::Run),
        ("demo#", Error::Number),
        ("demo#:7", Error::Number),
        ("demo#ci.yml:", Error::Number),
        ("demo#12.test", Error::Job),
        ("ID.0/0", Error::Attempt),
        ("http://a/runs/", Error::Url),
    ] {
        assert_eq!(given.replace("ID", ID).parse::<Reference>(), Err(error), "{given}");
    }
    assert!("demo#12/test".parse::<RunName>().unwrap_err().to_string().ends_with("use demo#12"));
}
