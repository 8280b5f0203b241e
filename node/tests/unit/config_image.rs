//! The `[image]` section of the configuration.

use node::config::Image;

#[test]
fn every_argument_is_one_of_the_definition() {
    let dockerfile = include_str!("../../../config/runner-image/Dockerfile");
    let declared =
        dockerfile.lines().filter_map(|line| line.strip_prefix("ARG ")).flat_map(str::split_whitespace);
    let declared = Vec::from_iter(declared.filter_map(|argument| argument.split('=').next()));
    for name in Image::default().settings().arguments.keys() {
        assert!(declared.contains(&name.as_str()), "{name}");
    }
}

#[test]
fn mistakes_are_refused_by_name_and_passwords_are_not_shown() {
    for (text, expected) in [
        ("packages = ['jq curl']", "image.packages is \"jq curl\", expected one name in each entry"),
        ("packages = ['--force']", "image.packages"),
        (
            "apt_mirror = 'mirror.example/ubuntu'",
            "image.apt_mirror is \"mirror.example/ubuntu\", expected an http",
        ),
        ("pip_index = 'https://me:secret@pip.example'", "image.pip_index is \"***\", expected a URL without"),
        ("base = 'ubuntu 24.04'", "image.base is"),
        ("fallback_base = 'debian 13'", "image.fallback_base is"),
        ("bases = { 'a b' = 'ubuntu' }", "image.bases is"),
    ] {
        let error = toml::from_str::<Image>(text).unwrap().check().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}
