//! How rules for hosts are parsed, matched and combined.

use domain::{HostRule, HostRuleFault};

fn rule(text: &str) -> HostRule {
    text.parse().unwrap()
}

#[test]
fn rule_has_one_spelling() {
    for (typed, stored) in [
        (" Example.COM. ", "example.com"),
        ("*.example.com:443", "*.example.com:443"),
        ("10.0.0.0/8:5432", "10.0.0.0/8:5432"),
        ("10.1.2.3/32", "10.1.2.3"),
        ("[FD00::1]", "fd00::1"),
        ("[fd00::/8]:22", "[fd00::/8]:22"),
        ("::ffff:10.0.0.1", "10.0.0.1"),
    ] {
        assert_eq!(rule(typed).to_string(), stored);
        assert_eq!(rule(stored), rule(typed));
    }
}

#[test]
fn mistake_is_named() {
    for (typed, fault) in [
        ("https://example.com", HostRuleFault::Url),
        ("example.com/path", HostRuleFault::Url),
        ("example.com:0", HostRuleFault::Port),
        ("example.com:https", HostRuleFault::Port),
        ("*", HostRuleFault::Wildcard),
        (".example.com", HostRuleFault::Wildcard),
        ("api.*.com", HostRuleFault::Wildcard),
        ("bücher.example", HostRuleFault::NotAscii),
        ("10.0.0.256", HostRuleFault::Address),
        ("10.0.*", HostRuleFault::Address),
        ("10.0.0.0/33", HostRuleFault::Address),
        ("10.1.2.3/8", HostRuleFault::InsideRange("10.0.0.0/8".parse().unwrap())),
        ("a.example, b.example", HostRuleFault::Name),
        ("", HostRuleFault::Name),
    ] {
        assert_eq!(typed.parse::<HostRule>().unwrap_err().fault, fault, "{typed}");
    }
}

#[test]
fn wildcard_matches_only_whole_labels_below_its_name() {
    let wildcard = rule("*.example.com:443");
    assert!(wildcard.matches("a.b.Example.com", 443));
    assert!(!wildcard.matches("a.example.com", 80));
    for other in ["example.com", "badexample.com", "example.com.evil.test", "evil.test/.example.com"] {
        assert!(!wildcard.matches_host(other), "{other}");
    }
}

#[test]
fn intersection_takes_the_narrower_hosts_and_the_narrower_port() {
    let wildcard = rule("*.example.com:443");
    assert_eq!(wildcard.intersect(&rule("a.example.com")), Some(rule("a.example.com:443")));
    assert_eq!(wildcard.intersect(&rule("a.example.com:80")), None);
    assert_eq!(wildcard.intersect(&rule("example.com")), None);
}

#[test]
fn wider_rule_covers_the_narrower_one() {
    for (wider, narrower) in [
        ("*.example.com", "a.example.com"),
        ("*.example.com", "*.a.example.com"),
        ("example.com", "example.com:443"),
        ("10.0.0.0/8", "10.1.0.0/16:22"),
    ] {
        assert!(rule(wider).covers(&rule(narrower)) && !rule(narrower).covers(&rule(wider)), "{wider}");
    }
}
