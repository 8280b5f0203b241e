//! Gives Gradle the build cache, through an init script in its home.

use std::path::PathBuf;
use std::process::Command;
use std::{fs, io};

use super::COMPILED;
use super::step::{Step, settings_in};

const SETTINGS_FILES: [&str; 2] = ["settings.gradle", "settings.gradle.kts"];
const OWN_CACHES: [&str; 3] = ["buildCache", "develocity", "gradleEnterprise"];

pub(super) fn home(step: &Step) -> Option<PathBuf> {
    step.directory("GRADLE_USER_HOME", ".gradle")
}

pub(super) fn connect(step: &Step, command: &mut Command) -> io::Result<()> {
    let is_used = || !step.files_named(&["*.gradle", "*.gradle.kts"]).is_empty();
    let Some(home) = home(step).filter(|_| step.leaves_to_init("gradle", &[]) && is_used()) else {
        return Ok(());
    };
    let options = step.variable("GRADLE_OPTS").unwrap_or_default().to_string_lossy();
    let properties = settings_in(
        step.files_named(&["gradle.properties"]).into_iter().chain([home.join("gradle.properties")]),
    );
    let settings = settings_in(step.files_named(&SETTINGS_FILES));
    let is_off = [&*properties, &*options].iter().any(|text| text.contains("org.gradle.caching=false"));
    if is_off || OWN_CACHES.iter().any(|name| settings.contains(name)) {
        return Ok(());
    }
    fs::create_dir_all(home.join("init.d"))?;
    fs::write(home.join("init.d/troupe-build-cache.gradle"), include_str!("init.gradle"))?;
    // Gradle's keys have only the major version of Java.
    let toolchain = step.toolchain_key(&["java"]);
    command.env("TROUPE_GRADLE_CACHE_URL", format!("{}/{COMPILED}/gradle/{toolchain}/", step.url));
    Ok(())
}
