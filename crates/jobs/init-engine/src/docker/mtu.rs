//! Gives the networks of a job's engine the MTU of the job's own. Docker would give them 1500 everywhere.

use job_protocol::docker_wire::{DEFAULT_MTU, MTU_OPTION};

use super::json::Object;

pub fn of_job() -> u32 {
    let text = std::fs::read_to_string("/sys/class/net/eth0/mtu").unwrap_or_default();
    text.trim().parse().unwrap_or(DEFAULT_MTU).min(DEFAULT_MTU)
}

/// Adds the MTU to a request for a bridge network that names none. The daemon's own option for this, which is
/// `--default-network-opt`, is missing in Docker 20.10.
pub fn add_to_network(request: &str, mtu: u32) -> Option<String> {
    let mut network = Object::parse(request).filter(|_| mtu < DEFAULT_MTU)?;
    let mut options = network.get::<Option<Object>>("Options")?.unwrap_or_default();
    // Docker refuses options for a network that takes them from another.
    let template: Object = network.get("ConfigFrom").unwrap_or_default();
    if !matches!(network.get::<String>("Driver").as_deref(), None | Some("" | "bridge"))
        || template.get::<String>("Network").is_some_and(|name| !name.is_empty())
        || options.get::<Option<String>>(MTU_OPTION)?.is_some()
    {
        return None;
    }

    options.set(MTU_OPTION, mtu.to_string()).ok()?;
    network.set("Options", options).ok()?;
    serde_json::to_string(&network).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_bridge_without_an_mtu_gets_one() {
        let with_mtu = r#"{"Name":"a","Options":{"com.docker.network.driver.mtu":"1400"}}"#;
        assert_eq!(add_to_network(r#"{"Name":"a","Options":null}"#, 1400).as_deref(), Some(with_mtu));
        assert_eq!(add_to_network("{}", 1500), None);
        for request in [with_mtu, r#"{"Driver":"macvlan"}"#, r#"{"ConfigFrom":{"Network":"b"}}"#, "{"] {
            assert_eq!(add_to_network(request, 1300), None, "{request}");
        }
    }
}
