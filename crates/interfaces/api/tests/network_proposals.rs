//! The allow-list that is proposed from recorded contacts.

use api::dto::network_records::NetworkProposalView;
use api::internals::network_proposals::{MAX_HOSTS, Proposal};
use domain::{ContactOrigin, ContactProtocol, ContactResult, NetworkContact, NetworkRuleSource};

fn contact(host: &str, port: u16) -> NetworkContact {
    let protocol = if port == 0 { ContactProtocol::Lookup } else { ContactProtocol::Tcp };
    NetworkContact {
        origin: ContactOrigin::Step(0),
        host: host.to_owned(),
        port,
        protocol,
        result: ContactResult::Allowed,
        count: 1,
    }
}

fn propose(contacts: impl IntoIterator<Item = NetworkContact>) -> NetworkProposalView {
    let mut proposal = Proposal::default();
    contacts.into_iter().for_each(|one| proposal.add(one));
    proposal.to_view(String::new())
}

#[test]
fn proposal_has_what_was_reached_and_names_the_rest() {
    let source = || NetworkRuleSource::Repo("o/r".into());
    let view = propose([
        contact("a.test", 443),
        contact("a.test", 0),
        contact("asked.test", 0),
        contact("fd00::1", 22),
        contact("pinged.test", 80),
        NetworkContact { protocol: ContactProtocol::Other, ..contact("pinged.test", 0) },
        NetworkContact { result: ContactResult::Warned(source()), ..contact("b.test", 80) },
        NetworkContact { result: ContactResult::Refused(source()), ..contact("a.test", 25) },
    ]);
    assert_eq!(view.hosts, ["a.test:443", "b.test:80", "pinged.test", "[fd00::1]:22"]);
    assert_eq!(
        view.warnings,
        [
            "left out hosts that were refused: a.test:25",
            "left out names that were only looked up: asked.test"
        ]
    );
}

#[test]
fn recorded_name_never_becomes_a_wildcard_or_a_range() {
    let view = propose(["*.com", "0.0.0.0/0", "***.example.com"].map(|host| contact(host, 443)));
    assert!(view.hosts.is_empty() && view.warnings[0].contains("masked or invalid"), "{view:?}");
}

#[test]
fn proposal_past_its_limit_says_so() {
    let view = propose((0..=MAX_HOSTS).map(|number| contact(&format!("{number}.test"), 0)));
    assert!(view.warnings[0].ends_with("and 1980 more"));
    assert_eq!(view.warnings[1], "stopped counting at 2000 hosts");
}
