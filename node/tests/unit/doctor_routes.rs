//! How `troupe doctor` finds routes that overlap Docker's networks.

use node::internals::doctor_routes::{judge_overlaps, parse};

#[test]
fn only_a_specific_route_overlaps_a_network_of_docker() {
    let usual = "Iface Destination\neth0 00000000 0100000A 3 0 0 0 00000000\n\
                 tun0 00000080 0 1 0 0 0 00000080\ndocker0 000011AC 0 1 0 0 0 0000FFFF\n";
    assert_eq!(judge_overlaps(&parse(usual)), []);
    let found = judge_overlaps(&parse(&format!("{usual}wg0 000511AC 0 1 0 0 0 00FFFFFF")));
    let expected = "Docker's network 172.17.0.0/16 on docker0 overlaps the route 172.17.5.0/24 on wg0";
    assert_eq!(found[0].detail, expected);
}
