//! The compact form of an attempt's network record.

use domain::{
    ContactOrigin, ContactProtocol, ContactResult, HostList, ListMode, MAX_CONTACTED_NAME_BYTES,
    NetworkContact, NetworkRecord, NetworkRule, NetworkRuleSource, NetworkRules, RecordGap,
    StoredNetworkRecord,
};

fn contact(host: &str) -> NetworkContact {
    NetworkContact {
        origin: ContactOrigin::Step(2),
        host: host.to_owned(),
        port: 443,
        protocol: ContactProtocol::Tcp,
        result: ContactResult::Allowed,
        count: 3,
    }
}

fn rule(hosts: impl IntoIterator<Item = String>) -> NetworkRule {
    let hosts = hosts.into_iter().map(|host| host.parse().unwrap()).collect();
    NetworkRule {
        source: NetworkRuleSource::Repo("o/r".into()),
        list: HostList { mode: ListMode::Block, hosts },
    }
}

fn pack(rules: Vec<NetworkRule>, contacts: Vec<NetworkContact>) -> StoredNetworkRecord {
    let record = NetworkRecord { rules: NetworkRules(rules), contacts, gaps: Vec::new() };
    let stored = StoredNetworkRecord::pack(record, |text| [text.len() as u8; 32]);
    assert!(stored.is_valid());
    stored
}

#[test]
fn contacts_come_back_and_share_their_names() {
    let contacts = vec![
        contact("www.example.com"),
        NetworkContact { result: ContactResult::Refused(rule([]).source), ..contact("example.com") },
        NetworkContact {
            origin: ContactOrigin::Service("db".into()),
            result: ContactResult::Warned(NetworkRuleSource::Prefix("o/*".into())),
            ..contact("www.example.com")
        },
    ];
    let stored = pack(Vec::new(), contacts.clone());
    assert_eq!(Vec::from_iter(stored.contacts()), contacts);
    let encoded = serde_json::to_value(&stored).unwrap();
    assert_eq!(encoded["names"], "example.comdbwww.example.com", "refusals are packed first");
    assert!(stored.gaps.is_empty());
}

#[test]
fn record_past_its_limits_says_so() {
    let long = |number: usize| format!("{number:x>60}.{number:y>60}.example");
    let stored = pack(Vec::new(), (0..500).map(|number| contact(&long(number))).collect());
    assert_eq!(stored.contacts().count(), MAX_CONTACTED_NAME_BYTES / long(0).len());
    assert_eq!(*stored.gaps, [RecordGap::Limit]);
}

#[test]
fn shrunk_record_keeps_its_refusals() {
    let refused = NetworkContact { result: ContactResult::Refused(rule([]).source), ..contact("c.test") };
    let mut stored = pack(Vec::new(), vec![contact("a.test"), contact("b.test"), refused.clone()]);
    stored.shrink(stored.contact_bytes() - 1);
    assert_eq!(Vec::from_iter(stored.contacts()), [contact("a.test"), refused]);
    assert_eq!(*stored.gaps, [RecordGap::Limit]);
}

#[test]
fn name_has_no_control_characters() {
    let stored = pack(Vec::new(), vec![contact("a\n\x1b[2J b")]);
    assert_eq!(Vec::from_iter(stored.endpoints()), [("a??[2J?b", 443)]);

    let mut encoded = serde_json::to_value(&stored).unwrap();
    encoded["names"] = "a\nb".into();
    assert!(!serde_json::from_value::<StoredNetworkRecord>(encoded).unwrap().is_valid());
}

#[test]
fn rules_outlast_the_contacts() {
    let mut stored = pack(vec![rule(["b.test".into(), "*.a.test".into()])], vec![contact("leak.test")]);
    stored.remove_contacts();
    assert!(!format!("{stored:?}").contains("leak"));
    assert_eq!(stored.rules[0].digest, [16; 32]);
}
