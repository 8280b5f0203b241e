//! How `troupe doctor` judges the rules of the host's firewall.

use node::config::Config;
use node::internals::doctor_host_rules::{forwarding_fault, judge_node_networks, judge_ports};
use node::internals::doctor_routes;

fn rules(text: &str) -> Vec<String> {
    text.split('|').map(str::to_owned).collect()
}

#[test]
fn port_is_closed_by_its_rule_or_by_the_policy() {
    for (text, closed) in [
        ("-P FORWARD DROP|-A INPUT -s 10.0.0.1/32 -j DROP", 0),
        ("-P INPUT DROP|-A INPUT -p tcp -m tcp --dport 22 -j ACCEPT", 2),
        ("-P INPUT DROP|-A ufw-user-input -p tcp -m multiport --dports 7070:7071 -j ACCEPT", 0),
        ("-A INPUT -p tcp -m tcp --dport 7071 -j REJECT", 1),
        ("-P INPUT DROP|-A INPUT -p udp -m udp --dport 1024:65535 -j ACCEPT", 2),
        ("-A INPUT -p icmp -j DROP", 0),
        ("type filter hook input priority filter; policy drop;|tcp dport { 22, 7070 } accept", 1),
    ] {
        assert_eq!(judge_ports(&rules(text), &Config::default(), true).len(), closed, "{text}");
    }
}

#[test]
fn network_of_the_node_needs_a_rule_that_covers_it() {
    let routes =
        doctor_routes::parse(&format!("{}o1 000012AC 0 1 0 0 0 0000FFFF", network_guard::BRIDGE_PREFIX));
    for (source, is_lost) in [
        ("-s 172.18.0.0/16", false),
        ("-s 172.16.0.0/12", false),
        ("-o eth0", false),
        ("-s 172.19.0.0/16", true),
    ] {
        let rules = rules(&format!("-A POSTROUTING {source} -j MASQUERADE"));
        assert_eq!(judge_node_networks(&rules, &routes).is_some(), is_lost, "{source}");
    }
}

#[test]
fn own_rules_of_docker_are_no_fault() {
    let usual = "-P FORWARD DROP|-A POSTROUTING -j MASQUERADE|type filter hook forward; policy drop;";
    assert_eq!(forwarding_fault(&rules(usual)), None);
    assert!(forwarding_fault(&rules(&format!("{usual}|-A DOCKER-USER -j DROP"))).is_some());
    assert!(forwarding_fault(&[]).unwrap().detail.contains("masquerades"));
}
