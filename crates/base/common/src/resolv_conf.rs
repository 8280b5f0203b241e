//! Reads the text of a `resolv.conf`.

/// Lists the name servers as they are written. Resolvers ignore what follows a server on its line.
pub fn name_servers(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        words.next().filter(|key| *key == "nameserver").and(words.next())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_is_the_first_word_after_the_keyword() {
        let text = "# nameserver 10.0.0.1\nnameserver 10.0.0.2 # office\nnameserver\tfe80::1%eth0\r\n\
                    nameserver\nnameservers 10.0.0.3\nsearch nameserver";
        assert_eq!(Vec::from_iter(name_servers(text)), ["10.0.0.2", "fe80::1%eth0"]);
    }
}
