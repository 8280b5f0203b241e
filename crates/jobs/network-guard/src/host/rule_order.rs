//! Judges the rules that other programs have put before the gate. Pure.

/// After these targets, a packet goes on to the next rule unchanged in what the gate reads, or is dropped.
const HARMLESS_TARGETS: [&str; 12] = [
    "SET",
    "TTL",
    "HL",
    "SECMARK",
    "CONNSECMARK",
    "DROP",
    "LOG",
    "NFLOG",
    "TCPMSS",
    "TOS",
    "DSCP",
    "CHECKSUM",
];

/// The worst comes last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RuleState {
    Intact,
    /// Restricted bridges are closed, but their jobs may not reach what is allowed.
    Damaged,
    /// Packets of restricted bridges may have left unjudged.
    Open,
}

/// Takes a line of `iptables -S`, what the names of the restricted bridges begin with, and the guard's bits of a
/// connection's mark.
pub(super) fn judge_earlier_rule(rule: &str, bridges: &str, bits: u32) -> RuleState {
    // A comment can look like options.
    let rule = rule.replace(r"\\", "").replace(r#"\""#, "");
    let words = Vec::from_iter(rule.split('"').step_by(2).flat_map(str::split_whitespace));
    let is_for_others = |words: &[&str]| match words {
        ["!", "-i", pattern] => matches_all(pattern, bridges),
        [_, "-i", pattern] => !pattern.starts_with(bridges) && !matches_all(pattern, bridges),
        _ => false,
    };
    if words.windows(3).any(is_for_others) {
        return RuleState::Intact;
    }
    match words.windows(2).rfind(|pair| matches!(pair[0], "-j" | "-g")).map(|pair| pair[1]) {
        None => RuleState::Intact,
        Some(target) if HARMLESS_TARGETS.contains(&target) => RuleState::Intact,
        // These can erase the mark of a verdict, so that its packet is queued again and again.
        Some("MARK") => RuleState::Damaged,
        Some("CONNMARK") if words.contains(&"--restore-mark") => RuleState::Damaged,
        Some("CONNMARK") if settable_bits(&words).is_some_and(|set| set & bits == 0) => RuleState::Damaged,
        // Any chain can accept a packet, and a connection's mark can say that it has passed.
        Some(_) => RuleState::Open,
    }
}

fn matches_all(pattern: &str, bridges: &str) -> bool {
    pattern.strip_suffix('+').is_some_and(|start| bridges.starts_with(start))
}

/// Returns the bits that a `CONNMARK` rule can set in a connection's mark.
fn settable_bits(words: &[&str]) -> Option<u32> {
    let option = words.windows(2).find(|pair| matches!(pair[0], "--set-xmark" | "--nfmask"))?;
    u32::from_str_radix(option[1].split('/').next()?.strip_prefix("0x")?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::RuleState::{Damaged, Intact, Open};
    use super::*;

    #[test]
    fn only_a_rule_that_can_let_a_restricted_packet_pass_opens_the_gate() {
        for (rule, expected) in [
            ("-j ACCEPT", Open),
            ("-s 172.16.0.0/12 -j RETURN", Open),
            ("-j other-chain", Open),
            ("-g other-chain", Open),
            ("! -i eth0 -j ACCEPT", Open),
            ("-i tr+ -j ACCEPT", Open),
            ("-i trp-rabc12 -j ACCEPT", Open),
            ("-j CONNMARK --set-xmark 0x10/0xffffffff", Open),
            (r#"-m comment --comment "not \" -i eth0 \\" -j ACCEPT"#, Open),
            ("-j MARK --set-xmark 0x1/0xffffffff", Damaged),
            ("-p udp -j CONNMARK --restore-mark --nfmask 0xffffffff --ctmask 0xffffffff", Damaged),
            ("-j CONNMARK --set-xmark 0x80/0x80", Damaged),
            ("-j CONNMARK --save-mark --nfmask 0xff00 --ctmask 0xff00", Damaged),
            ("! -i trp-+ -j ACCEPT", Intact),
            ("-i eth0 -j ACCEPT", Intact),
            ("! -s 10.0.0.0/8 -i eth+ -j ACCEPT", Intact),
            ("-i trp-rxyz+ -j TROUPE-xyz-GATE", Intact),
            ("-i trp-oabc+ -j TROUPE-abc-LOG", Intact),
            (r#"-j LOG --log-prefix " -j ACCEPT ""#, Intact),
            ("-d 10.0.0.1/32", Intact),
        ] {
            assert_eq!(
                judge_earlier_rule(&format!("-A PREROUTING {rule}"), "trp-rabc", 0x30),
                expected,
                "{rule}"
            );
        }
    }
}
