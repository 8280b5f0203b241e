//! Tests of a session with packets as the kernel hands them over.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Instant;

use domain::{
    ContactOrigin, ContactResult, HostList, ListMode, MAX_CONTACTS, NetworkRule, NetworkRuleSource,
    NetworkRules, RecordGap, host_with_port,
};
use etherparse::PacketBuilder;

use super::PacketAction::{Drop, Intercept, PassConnection, PassPacket, Refuse};
use super::{Names, PacketAction, Progress, Proxy, Session, Settings, explain};
use crate::wire::dns::Resolver;
use crate::wire::greeting::tests::client_hello;
use crate::wire::packet::Packet;

const CLIENT: [u8; 4] = [172, 18, 0, 2];
/// Makes every greeting cross the point where sequence numbers wrap.
const FIRST_SEQUENCE: u32 = u32::MAX - 3;

struct Job {
    session: Session,
    machine: Names,
    now: Instant,
    port: u16,
}

fn list(mode: ListMode, hosts: &[&str]) -> NetworkRule {
    let hosts = hosts.iter().map(|host| host.parse().unwrap()).collect();
    NetworkRule { source: NetworkRuleSource::Repo("team/app".to_owned()), list: HostList { mode, hosts } }
}

fn block(hosts: &[&str]) -> NetworkRule {
    list(ListMode::Block, hosts)
}

fn no_private_addresses() -> NetworkRule {
    NetworkRule { source: NetworkRuleSource::PrivateAddresses("team/app".to_owned()), ..block(&[]) }
}

impl Job {
    fn new(rules: &[NetworkRule]) -> Self {
        Self::resume(rules, Progress::default())
    }

    fn resume(rules: &[NetworkRule], progress: Progress) -> Self {
        let settings = Settings {
            rules: NetworkRules(rules.to_vec()),
            takes_machine_answers: true,
            known_hosts: vec!["forge.corp.test:443".parse().unwrap()],
            proxies: vec![Proxy {
                host: "proxy".to_owned(),
                port: 3128,
                addresses: vec![[10, 0, 0, 31].into()],
            }],
        };
        let resolver = Arc::new(Resolver::parse("nameserver 10.0.0.53\nsearch corp.test\n"));
        let now = Instant::now();
        Self {
            session: Session::new(settings, resolver, progress, now),
            machine: Names::default(),
            now,
            port: 0,
        }
    }

    fn resolve(&mut self, name: &str, address: &str) -> bool {
        let is_allowed = self.session.look_up(CLIENT.into(), name);
        if is_allowed {
            self.session.add_answer(name, address.parse().unwrap(), self.now);
        }
        is_allowed
    }

    fn pass(&mut self, bytes: &[u8]) -> PacketAction {
        let packet = Packet::parse(bytes).unwrap();
        let action = if self.session.is_restricted() { self.session.decide(&packet) } else { PassConnection };
        if matches!(action, PassConnection | PassPacket) {
            self.session.observe(&packet, &self.machine, self.now);
        }
        action
    }

    /// Without an offset, sends the SYN.
    fn segment(&mut self, server: &str, offset: Option<u32>, acknowledged: u32, data: &[u8]) -> PacketAction {
        let server: SocketAddrV4 = server.parse().unwrap();
        let sequence = FIRST_SEQUENCE.wrapping_add(offset.map_or(0, |offset| offset + 1));
        let tcp =
            PacketBuilder::ipv4(CLIENT, server.ip().octets(), 64).tcp(self.port, server.port(), sequence, 1);
        let tcp = if offset.is_some() { tcp.ack(acknowledged) } else { tcp.syn() };
        let mut bytes = Vec::new();
        tcp.write(&mut bytes, data).unwrap();
        self.pass(&bytes)
    }

    fn connect(&mut self, server: &str) -> PacketAction {
        self.port = self.port.wrapping_add(1);
        self.segment(server, None, 0, &[])
    }

    fn greet(&mut self, server: &str, greeting: &[u8]) -> PacketAction {
        self.connect(server);
        self.segment(server, Some(0), 1, greeting)
    }

    fn datagram(&mut self, server: &str) -> PacketAction {
        let server: SocketAddrV4 = server.parse().unwrap();
        let mut bytes = Vec::new();
        PacketBuilder::ipv4(CLIENT, server.ip().octets(), 64)
            .udp(1, server.port())
            .write(&mut bytes, b"x")
            .unwrap();
        self.pass(&bytes)
    }

    fn contacts(&mut self) -> Vec<String> {
        let sign = |result| match result {
            ContactResult::Allowed => "",
            ContactResult::Warned(_) => "warned ",
            ContactResult::Refused(_) => "refused ",
        };
        let all = self.session.finish().contacts.into_iter();
        all.map(|one| format!("{}{}", sign(one.result), host_with_port(&one.host, one.port))).collect()
    }
}

#[test]
fn name_opens_only_its_port_at_the_addresses_that_it_resolved_to() {
    let mut job = Job::new(&[block(&["good.test:443"])]);
    assert_eq!(job.greet("11.0.0.1:443", &client_hello("good.test")), Refuse);
    assert!(job.resolve("good.test", "11.0.0.1") && !job.resolve("bad.test", "11.0.0.2"));
    assert_eq!(job.greet("11.0.0.1:443", &client_hello("good.test")), PassConnection);
    assert_eq!(job.connect("11.0.0.1:22"), Refuse);
    assert_eq!(job.datagram("11.0.0.1:443"), Refuse);
    assert_eq!(job.datagram("11.0.0.2:53"), Refuse);
    assert_eq!(
        job.contacts(),
        [
            "refused 11.0.0.1:443",
            "refused bad.test",
            "good.test:443",
            "refused good.test:22",
            "refused 11.0.0.2:53"
        ]
    );
}

#[test]
fn other_site_on_an_allowed_address_is_refused_however_its_greeting_is_split() {
    let hello = client_hello("bad.test");
    let mut job = Job::new(&[block(&["good.test"])]);
    job.resolve("good.test", "11.0.0.1");
    for at in 1..hello.len() {
        assert_eq!(job.connect("11.0.0.1:443"), PassPacket);
        let parts = [at..hello.len(), 0..at, 0..at, at..hello.len(), at..hello.len()];
        let verdicts =
            parts.map(|part| job.segment("11.0.0.1:443", Some(part.start as u32), 1, &hello[part]));
        assert_eq!(verdicts, [Drop, PassPacket, PassPacket, Refuse, Refuse], "{at}");
    }
    let news = Vec::from_iter(job.session.take_news().iter().filter_map(explain));
    assert!(
        matches!(&news[..], [line] if line.starts_with("refused bad.test:443: the allow-list of team/app"))
    );
}

#[test]
fn connection_passes_once_its_server_has_spoken_first() {
    let mut job = Job::new(&[block(&["db.test"])]);
    job.resolve("db.test", "10.0.0.7");
    assert_eq!(job.greet("10.0.0.7:3306", &[]), PassPacket);
    assert_eq!(job.segment("10.0.0.7:3306", Some(0), 80, &[]), PassConnection);
    assert_eq!(job.contacts(), ["db.test:3306"]);
}

#[test]
fn every_rule_must_allow_a_host() {
    let mut job =
        Job::new(&[block(&["*.test", "10.0.0.0/8"]), block(&["a.test", "b.example", "10.1.0.0/16"])]);
    let names = ["a.test", "b.test", "b.example", "10.1.0.1"];
    assert_eq!(names.map(|name| job.resolve(name, "11.0.0.1")), [true, false, false, false]);
    assert_eq!(["10.1.0.1:80", "10.2.0.1:80"].map(|server| job.connect(server)), [PassConnection, Refuse]);
}

#[test]
fn fork_reaches_public_addresses_and_the_forge() {
    let mut job = Job::new(&[no_private_addresses()]);
    assert!(job.resolve("forge.corp.test", "10.0.0.1") && job.resolve("wiki.corp.test", "10.0.0.1"));
    assert_eq!(job.connect("11.0.0.1:443"), PassConnection);
    assert_eq!(job.greet("10.0.0.1:443", &client_hello("forge")), PassConnection);
    assert_eq!(job.greet("10.0.0.1:443", &client_hello("wiki.corp.test")), Refuse);
    assert_eq!(job.greet("10.0.0.2:443", &client_hello("forge.corp.test")), Refuse);
    assert!(!job.session.allows_request("wiki.corp.test", 443, Some([10, 0, 0, 1].into())));
    assert!(
        !job.session.allows_request("fd00::1", 443, None) && job.session.allows_request("a.test", 443, None)
    );
}

#[test]
fn range_opens_neither_the_proxy_nor_the_name_server() {
    let mut job = Job::new(&[block(&["10.0.0.0/8"]), no_private_addresses()]);
    assert!(job.resolve("proxy.corp.test", "10.0.0.32"));
    assert_eq!(
        ["10.0.0.31:3128", "10.0.0.32:3128", "10.0.0.53:53"].map(|server| job.connect(server)),
        [Intercept; 3]
    );
    assert!(!job.session.needs_address("secret.bad.test", 443));
}

#[test]
fn record_has_the_address_beside_a_name_that_did_not_resolve_to_it() {
    let mut job = Job::new(&[]);
    job.greet("11.0.0.9:443", &client_hello("good.test"));
    job.greet("10.0.0.31:3128", b"CONNECT behind.test:443 HTTP/1.1\r\n\r\n");
    assert_eq!(job.contacts(), ["11.0.0.9:443", "good.test:443", "behind.test:443"]);
}

#[test]
fn answers_of_the_machine_name_an_address_only_without_doubt() {
    let mut job = Job::new(&[]);
    for (name, last) in [("git.test", 1), ("a.test", 2), ("b.test", 2)] {
        job.machine.add(name, [11, 0, 0, last].into(), job.now);
    }
    job.greet("11.0.0.1:22", b"SSH-2.0-x\r\n");
    job.greet("11.0.0.2:22", b"SSH-2.0-x\r\n");
    job.greet("11.0.0.2:443", &client_hello("a.test"));
    job.machine.add("db.test", [11, 0, 0, 1].into(), job.now);
    job.connect("11.0.0.1:5432");
    assert_eq!(job.contacts(), ["git.test:22", "11.0.0.2:22", "a.test:443", "db.test:5432"]);
}

#[test]
fn short_name_of_a_listed_host_causes_no_refusal() {
    let mut job = Job::new(&[block(&["*.corp.test"])]);
    let names = ["nexus", "nexus.corp.test", "bad.test", "bad.test.corp.test"];
    assert_eq!(names.map(|name| job.resolve(name, "10.0.0.5")), [false, true, false, true]);
    assert_eq!(job.greet("10.0.0.5:443", &client_hello("nexus")), PassConnection);
    assert_eq!(job.contacts(), ["refused bad.test", "nexus.corp.test:443"]);
}

#[test]
fn search_domains_of_a_pod_cause_no_refusals() {
    let mut job = Job::new(&[block(&["web.shop.svc.local"])]);
    job.session.resolver = Arc::new(Resolver::parse("search ci.svc.local svc.local\noptions ndots:5\n"));
    let mut logged = Vec::new();
    for name in [
        "bad.test.ci.svc.local",
        "bad.test.svc.local",
        "bad.test",
        "db.shop.svc.local",
        "web.shop.ci.svc.local",
    ] {
        assert!(!job.resolve(name, "10.0.0.5"));
        logged.extend(job.session.take_news().into_iter().map(|contact| contact.host));
    }
    assert_eq!(logged, ["bad.test"]);
    assert!(job.resolve("web.shop.svc.local", "10.0.0.5"));
    assert_eq!(job.greet("10.0.0.5:443", &client_hello("web.shop")), PassConnection);
    assert_eq!(job.contacts(), ["refused bad.test", "refused db.shop.svc.local", "web.shop.svc.local:443"]);
    let held_back = Vec::from_iter(job.session.take_news().into_iter().map(|contact| contact.host));
    assert_eq!(held_back, ["db.shop.svc.local"]);
}

#[test]
fn list_that_warns_names_each_host_once() {
    let mut job = Job::new(&[list(ListMode::Warn, &["10.0.0.0/8"])]);
    assert!(job.resolve("db.test", "10.0.0.7"));
    job.connect("10.0.0.7:5432");
    for name in ["asked.test.corp.test", "asked.test", "asked.test.corp.test"] {
        assert!(job.session.look_up(CLIENT.into(), name));
    }
    assert_eq!(job.contacts(), ["warned asked.test", "warned db.test:5432"]);
    assert_eq!(job.session.take_news().len(), 2);
}

#[test]
fn contact_belongs_to_the_step_in_which_it_began() {
    let mut job = Job::new(&[]);
    job.connect("11.0.0.1:80");
    job.session.set_origin(ContactOrigin::Step(1));
    job.connect("11.0.0.1:80");
    job.session.add_service(CLIENT.into(), "db".to_owned());
    job.connect("11.0.0.1:80");
    let origins = Vec::from_iter(job.session.finish().contacts.into_iter().map(|one| one.origin));
    assert_eq!(
        origins,
        [ContactOrigin::Step(0), ContactOrigin::Step(1), ContactOrigin::Service("db".to_owned())]
    );
}

#[test]
fn restarted_node_knows_the_earlier_answers_and_contacts() {
    let rules = [block(&["good.test"])];
    let mut job = Job::new(&rules);
    job.resolve("good.test", "11.0.0.1");
    job.connect("11.0.0.2:80");
    let mut job = Job::resume(&rules, job.session.take_progress().unwrap());
    assert_eq!(job.greet("11.0.0.1:443", &client_hello("good.test")), PassConnection);
    assert_eq!(job.contacts(), ["refused 11.0.0.2:80", "good.test:443"]);
}

#[test]
fn full_record_says_so_and_still_takes_a_refusal() {
    let mut job = Job::new(&[no_private_addresses()]);
    for number in 0..3000 {
        job.connect(&format!("{}:80", Ipv4Addr::from((11 << 24) + number)));
    }
    job.connect("10.0.0.9:80");
    assert!(job.session.unrecorded.len() < 3000);
    let record = job.session.finish();
    assert!(
        record.contacts.len() <= MAX_CONTACTS && record.contacts.iter().any(|one| one.host == "10.0.0.9")
    );
    assert_eq!(record.gaps, [RecordGap::Limit]);
}
