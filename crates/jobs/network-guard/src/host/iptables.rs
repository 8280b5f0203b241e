//! Builds the scripts that set, check and remove the guard's firewall rules. Pure.
//!
//! The rules are in the table `mangle`. It comes before the rules of Docker and of the machine's own firewall, and
//! sees the address that the job has asked for. Whatever the guard lets pass must still pass those rules.

use std::collections::BTreeSet;

use super::rule_order::{RuleState, judge_earlier_rule};
use crate::bridge::{BRIDGE_PREFIX, OPEN_PREFIX, RESTRICTED_PREFIX};
use crate::session::PacketAction;

/// The bits of a connection's mark that the guard uses.
pub(super) const PASSED: u32 = 0x10;
const INTERCEPTED: u32 = 0x20;
const BITS: u32 = PASSED | INTERCEPTED;
/// A packet comes back from the queue with this mark, and the bits for its connection.
const DECIDED: u32 = 0x7472_0000;
/// Enough for a handshake and a greeting.
const LOGGED_SEGMENTS: u32 = 8;

const GATE_MISSING: &str = "gate is missing";
const UNREADABLE: &str = "cannot list the rules";
const SERVER_MISSING: &str = "server is missing";

pub(super) fn mark(action: PacketAction) -> Option<u32> {
    match action {
        PacketAction::PassPacket => Some(DECIDED),
        PacketAction::PassConnection => Some(DECIDED | PASSED),
        PacketAction::Intercept => Some(DECIDED | PASSED | INTERCEPTED),
        PacketAction::Refuse | PacketAction::Drop => None,
    }
}

/// Where the guard's own servers listen.
#[derive(Clone, Copy)]
pub(super) struct Ports {
    pub(super) dns_udp: u16,
    pub(super) dns_tcp: u16,
    pub(super) proxy: u16,
}

pub(super) struct Firewall {
    pub(super) node_tag: String,
    pub(super) log_group: u16,
    pub(super) queue: u16,
    pub(super) ports: Ports,
    /// The ports of the node's proxies.
    pub(super) proxy_ports: BTreeSet<u16>,
    /// Whether the answers to the machine's own lookups are logged too.
    pub(super) logs_machine: bool,
    pub(super) has_ipv6: bool,
}

struct Chain {
    table: &'static str,
    name: String,
    /// A built-in chain, and which of its packets come here. None if only our own rules lead here.
    entry: Option<String>,
    rules: Vec<String>,
    /// Whether it keeps restricted bridges closed, and so must outlast the node.
    is_gate: bool,
}

impl Firewall {
    fn chain(&self, table: &'static str, name: &str, entry: Option<String>, rules: Vec<String>) -> Chain {
        Chain { table, name: self.chain_name(name), entry, rules, is_gate: false }
    }

    fn chain_name(&self, name: &str) -> String {
        format!("TROUPE-{}-{name}", self.node_tag)
    }

    fn restricted(&self) -> String {
        format!("{RESTRICTED_PREFIX}{}+", self.node_tag)
    }

    /// A chain comes after those that it leads to.
    fn chains(&self, is_ipv6: bool) -> Vec<Chain> {
        let gate = self.gate_chains(is_ipv6).map(|chain| Chain { is_gate: true, ..chain });
        gate.into_iter().chain(self.log_chains()).chain(self.server_chains()).collect()
    }

    fn gate_chains(&self, is_ipv6: bool) -> [Chain; 4] {
        let restricted = self.restricted();
        let [log, decided] = ["LOG", "DECIDED"].map(|name| self.chain_name(name));
        // Without `--queue-bypass`, the kernel drops these packets while nobody reads the queue.
        let ask = format!("-j NFQUEUE --queue-num {}", self.queue);
        let mut gate = vec![
            format!("-m mark --mark {DECIDED:#x}/{:#x} -g {decided}", !BITS),
            // The kernel can take a new connection for an earlier one with the same ports.
            format!("-p tcp --syn {ask}"),
            format!("-m connmark --mark {PASSED:#x}/{BITS:#x} -g {log}"),
            format!("-m connmark --mark {BITS:#x}/{BITS:#x} -j RETURN"),
        ];
        let mut forward = vec![format!("{} -j DROP", intercepted())];
        // Running downloads need their neighbours while the node is away.
        for kind in ["solicitation", "advertisement"].iter().filter(|_| is_ipv6) {
            gate.push(format!("-p ipv6-icmp --icmpv6-type neighbour-{kind} -j RETURN"));
            forward.push(format!("-p ipv6-icmp --icmpv6-type neighbour-{kind} -m hl --hl-lt 255 -j DROP"));
        }
        gate.push(ask);
        let remember = vec![
            format!("-j CONNMARK --save-mark --nfmask {BITS:#x} --ctmask {BITS:#x}"),
            "-j MARK --set-mark 0".to_owned(),
            format!("{} -j RETURN", intercepted()),
            format!("-g {log}"),
        ];
        let open = format!("PREROUTING -i {OPEN_PREFIX}{}+", self.node_tag);
        [
            self.chain("mangle", "LOG", Some(open), self.log_rules()),
            self.chain("mangle", "DECIDED", None, remember),
            self.chain("mangle", "GATE", Some(format!("PREROUTING -i {restricted}")), gate),
            self.chain("mangle", "FORWARD", Some(format!("FORWARD -i {restricted}")), forward),
        ]
    }

    fn log_rules(&self) -> Vec<String> {
        let packets = |range: &str| {
            format!("-m connbytes --connbytes {range} --connbytes-dir original --connbytes-mode packets")
        };
        let mut matches = vec![
            format!("-p tcp {}", packets(&format!("1:{LOGGED_SEGMENTS}"))),
            format!("! -p tcp {}", packets("1:1")),
            format!("-p udp --dport 53 {}", packets("2")),
        ];
        for port in &self.proxy_ports {
            // One connection to a proxy can ask for several hosts.
            let later = packets(&(LOGGED_SEGMENTS + 1).to_string());
            matches.push(format!(
                "-p tcp --dport {port} {later} -m string --algo kmp --to 100 --string \" http://\""
            ));
        }
        let log =
            |one| format!("{one} -m conntrack --ctdir ORIGINAL -j NFLOG --nflog-group {}", self.log_group);
        matches.into_iter().map(log).collect()
    }

    fn log_chains(&self) -> [Chain; 2] {
        let log = format!("-m conntrack --ctdir REPLY -j NFLOG --nflog-group {}", self.log_group);
        let to_jobs = format!("POSTROUTING -o {OPEN_PREFIX}{}+ -p udp --sport 53", self.node_tag);
        let to_machine = format!("INPUT ! -i {BRIDGE_PREFIX}+ -p udp --sport 53");
        [
            self.chain("mangle", "ANSWERS", Some(to_jobs), vec![log.clone()]),
            self.chain(
                "mangle",
                "MACHINE",
                Some(to_machine),
                Vec::from_iter(self.logs_machine.then_some(log)),
            ),
        ]
    }

    fn server_chains(&self) -> [Chain; 2] {
        let Ports { dns_udp, dns_tcp, proxy } = self.ports;
        let from_jobs = format!("-i {} {}", self.restricted(), intercepted());
        let redirect = vec![
            format!("-p udp -j REDIRECT --to-ports {dns_udp}"),
            format!("-p tcp --dport 53 -j REDIRECT --to-ports {dns_tcp}"),
            format!("-p tcp -j REDIRECT --to-ports {proxy}"),
        ];
        let mut admit = Vec::new();
        for (protocol, port) in [("udp", dns_udp), ("tcp", dns_tcp), ("tcp", proxy)] {
            admit.push(format!("{from_jobs} -p {protocol} --dport {port} -j ACCEPT"));
            admit.push(format!("! -i lo -p {protocol} --dport {port} -m conntrack --ctstate NEW -j DROP"));
        }
        admit.push(format!("{from_jobs} -j DROP"));
        [
            self.chain("nat", "SERVERS", Some(format!("PREROUTING {from_jobs}")), redirect),
            self.chain("filter", "SERVERS", Some("INPUT".to_owned()), admit),
        ]
    }

    /// Joins the lines for each tool, such as `ip6tables`, and its chains.
    fn script(&self, lines: impl Fn(&str, Vec<Chain>) -> Vec<String>) -> String {
        let mut all = lines("iptables", self.chains(false));
        if self.has_ipv6 {
            all.extend(lines("ip6tables", self.chains(true)));
        }
        all.join("\n")
    }

    /// Replaces each table's chains at once, so that no restricted bridge is open in between.
    pub(super) fn set_script(&self) -> String {
        self.script(|tool, chains| {
            let mut text = String::new();
            for of_table in chains.chunk_by(|one, next| one.table == next.table) {
                text += &format!("*{}\n", of_table[0].table);
                text.extend(of_table.iter().map(|chain| format!(":{} - [0:0]\n", chain.name)));
                for Chain { name, rules, .. } in of_table {
                    text.extend(rules.iter().map(|rule| format!("-A {name} {rule}\n")));
                }
                text += "COMMIT\n";
            }
            let restore = format!("printf '%s' '{text}' | {tool}-restore -w 10 --noflush || exit");
            let enter = |chain: &Chain| {
                Some(format!("{} 2>/dev/null || {} || exit", chain.jump(tool, 'C')?, chain.jump(tool, 'I')?))
            };
            let jump = format!("PREROUTING -i {} -j {}", self.restricted(), self.chain_name("GATE"));
            let move_up = format!(
                "printf '%s' '*mangle\n-D {jump}\n-I {jump}\nCOMMIT\n' | {tool}-restore -w 10 --noflush || exit"
            );
            std::iter::once(restore).chain(chains.iter().filter_map(enter)).chain([move_up]).collect()
        })
    }

    /// Prints what is missing, and the rules before the gate. Reloading a firewall empties whole tables, so one jump
    /// stands for each.
    pub(super) fn check_script(&self) -> String {
        self.script(|tool, chains| {
            let check = |chain: &Chain| {
                let complaint = if chain.is_gate { GATE_MISSING } else { SERVER_MISSING };
                // With status 4, iptables says that another program holds its lock.
                let find = format!("{} >/dev/null 2>&1", chain.jump(tool, 'C')?);
                Some(format!("{find} || {{ [ $? = 4 ] && {find}; }} || echo {complaint}"))
            };
            let gate = self.chain_name("GATE");
            let list = format!("{tool} -w 10 -t mangle -S PREROUTING");
            let order = format!("{{ {list} || {list} || echo {UNREADABLE}; }} | sed '/ -j {gate}$/,$d'");
            chains
                .iter()
                .filter(|chain| chain.name == gate || chain.table != "mangle")
                .filter_map(check)
                .chain([order])
                .collect()
        })
    }

    /// Takes the output of [`Self::check_script`].
    pub(super) fn judge_check(&self, output: &str) -> RuleState {
        let bridges = self.restricted();
        let judge = |line: &str| match line {
            GATE_MISSING | UNREADABLE => RuleState::Open,
            SERVER_MISSING => RuleState::Damaged,
            rule => judge_earlier_rule(rule, bridges.trim_end_matches('+'), BITS),
        };
        output.lines().map(judge).max().unwrap_or(RuleState::Intact)
    }

    /// Leaves the gate while a restricted bridge exists, because jobs outlive their node.
    pub(super) fn remove_script(&self) -> String {
        let remove = |is_gate| {
            self.script(|tool, chains| {
                let lines = |chain @ Chain { table, name, .. }: &Chain| {
                    let delete =
                        ['F', 'X'].map(|command| format!("{tool} -w 10 -t {table} -{command} {name}"));
                    chain.jump(tool, 'D').into_iter().chain(delete)
                };
                chains.iter().rev().filter(|chain| chain.is_gate == is_gate).flat_map(lines).collect()
            })
        };
        // Only status 1 says that grep has read the list and found nothing.
        let find =
            format!("grep -q {RESTRICTED_PREFIX}{} /proc/self/net/dev; [ $? = 1 ] || exit", self.node_tag);
        [remove(false), find, remove(true)].join("\n")
    }
}

impl Chain {
    fn jump(&self, tool: &str, command: char) -> Option<String> {
        Some(format!("{tool} -w 10 -t {} -{command} {} -j {}", self.table, self.entry.as_ref()?, self.name))
    }
}

fn intercepted() -> String {
    format!("-m connmark --mark {INTERCEPTED:#x}/{INTERCEPTED:#x}")
}
