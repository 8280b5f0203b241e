//! The keys that leave `troupe shell`.

use client::internals::shell_input::completes_escape;

#[test]
fn escape_counts_only_at_the_start_of_a_line() {
    let mut last_keys = [0; 3];
    let typed =
        ["cd ~.", "\r", "~/.", "\r~", "."].map(|keys| completes_escape(&mut last_keys, keys.as_bytes()));
    assert_eq!(typed, [false, false, false, false, true]);
}
