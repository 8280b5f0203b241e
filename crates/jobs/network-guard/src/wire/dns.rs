//! Reads the lookups of jobs and their answers, and a machine's `resolv.conf`.

use std::net::IpAddr;

use simple_dns::rdata::RData;
use simple_dns::{CLASS, Name, OPCODE, Packet, PacketFlag, Question, RCODE, TYPE};

use super::greeting::plain_host;

pub(crate) const PORT: u16 = 53;
/// Real queries are much shorter. The time to parse a hostile one grows with the square of its length.
pub(crate) const MAX_QUERY_BYTES: usize = 1232;

/// A query or an answer, with one question.
pub(crate) struct Message<'a> {
    /// In lower case. `?` stands for each byte that is not printable, and for a dot inside a label.
    pub(crate) name: String,
    packet: Packet<'a>,
}

impl<'a> Message<'a> {
    pub(crate) fn parse_query(bytes: &'a [u8]) -> Option<Self> {
        Some(bytes).filter(|bytes| bytes.len() <= MAX_QUERY_BYTES).and_then(Self::parse)
    }

    pub(crate) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let packet = Packet::parse(bytes).ok().filter(|packet| packet.opcode() == OPCODE::StandardQuery)?;
        let [question] = &packet.questions[..] else { return None };
        let plain = |byte: &u8| match byte.is_ascii_graphic() && *byte != b'.' {
            true => char::from(byte.to_ascii_lowercase()),
            false => '?',
        };
        let labels = question.qname.as_bytes().map(|label| String::from_iter(label.iter().map(plain)));
        Some(Self { name: Vec::from_iter(labels).join("."), packet })
    }

    /// Includes the addresses of the name's aliases.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.packet.answers.iter().filter_map(|record| match &record.rdata {
            RData::A(one) => Some(IpAddr::V4(one.address.into())),
            RData::AAAA(one) => Some(IpAddr::V6(one.address.into())),
            _ => None,
        })
    }

    pub(crate) fn is_server_failure(&self) -> bool {
        matches!(self.packet.rcode(), RCODE::ServerFailure | RCODE::Refused)
    }

    /// Resolvers would retry after `REFUSED`, and some would skip their other search domains.
    pub(crate) fn answer_no_such_name(&self) -> Option<Vec<u8>> {
        self.answer(RCODE::NameError)
    }

    pub(crate) fn answer_failure(&self) -> Option<Vec<u8>> {
        self.answer(RCODE::ServerFailure)
    }

    fn answer(&self, code: RCODE) -> Option<Vec<u8>> {
        let mut answer = Packet::new_reply(self.packet.id());
        answer.set_flags(PacketFlag::RECURSION_DESIRED | PacketFlag::RECURSION_AVAILABLE);
        answer.questions.clone_from(&self.packet.questions);
        *answer.rcode_mut() = code;
        answer.build_bytes_vec().ok()
    }
}

/// Builds the answer to a query that [`Message::parse`] does not take.
pub(crate) fn answer_not_implemented(query: &[u8]) -> Option<Vec<u8>> {
    let mut answer = Packet::new_reply(u16::from_be_bytes(*query.first_chunk()?));
    *answer.rcode_mut() = RCODE::NotImplemented;
    answer.build_bytes_vec().ok()
}

/// Builds the queries for a name's IPv4 and IPv6 addresses.
pub(crate) fn address_queries(id: u16, name: &str) -> impl Iterator<Item = Vec<u8>> {
    [TYPE::A, TYPE::AAAA].into_iter().filter_map(move |kind| {
        let mut query = Packet::new_query(id);
        query.set_flags(PacketFlag::RECURSION_DESIRED);
        query.questions.push(Question::new(Name::new_unchecked(name), kind.into(), CLASS::IN.into(), false));
        query.build_bytes_vec().ok()
    })
}

/// Returns whether the lookup asks for the name of an address.
pub(crate) fn is_reverse(name: &str) -> bool {
    name.ends_with(".in-addr.arpa") || name.ends_with(".ip6.arpa")
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Resolver {
    pub(crate) servers: Vec<IpAddr>,
    search_domains: Vec<String>,
    /// Whether even a name with a dot is tried with the search domains first, as in a pod of Kubernetes.
    searches_first: bool,
}

impl Resolver {
    pub(crate) fn parse(resolv_conf: &str) -> Self {
        let servers = common::resolv_conf::name_servers(resolv_conf).filter_map(|one| one.parse().ok());
        let mut resolver = Self { servers: servers.collect(), ..Self::default() };
        for mut words in resolv_conf.lines().map(str::split_whitespace) {
            match words.next() {
                Some("search" | "domain") => resolver.search_domains = words.map(plain_host).collect(),
                Some("options") => {
                    let dots = words.find_map(|word| word.strip_prefix("ndots:")?.parse::<u8>().ok());
                    resolver.searches_first |= dots.is_some_and(|dots| dots > 1);
                }
                _ => {}
            }
        }
        resolver
    }

    /// Lists the full names that a name without a dot may stand for.
    pub(crate) fn completions(&self, name: &str) -> impl Iterator<Item = String> {
        let domains = self.search_domains.iter().filter(|domain| !name.contains('.') && !domain.is_empty());
        domains.map(move |domain| format!("{name}.{domain}"))
    }

    /// Lists the name, and then what a program may have asked for before a search domain was added.
    pub(crate) fn spellings<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let short = self.search_domains.iter().filter_map(|domain| without_domain(name, domain));
        std::iter::once(name).chain(short)
    }

    /// Returns whether the name may be only a guess of the resolver, which the real name will follow.
    pub(crate) fn may_be_guess(&self, name: &str) -> bool {
        self.searches_first && self.spellings(name).nth(1).is_some()
    }

    /// Returns whether both complete the same short name, and `guess` has the earlier search domain.
    pub(crate) fn tries_before(&self, guess: &str, name: &str) -> bool {
        self.search_domains.iter().enumerate().any(|(index, domain)| {
            let short = without_domain(name, domain);
            let mut earlier = self.search_domains.iter().take(index);
            short.is_some() && earlier.any(|domain| without_domain(guess, domain) == short)
        })
    }
}

fn without_domain<'a>(name: &'a str, domain: &str) -> Option<&'a str> {
    name.strip_suffix(domain)?.strip_suffix('.')
}
