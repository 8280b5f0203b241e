//! Measures the baseline that jobs are compared with: `docker run --rm IMAGE true`.

use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::process::Command;

/// Runs the baseline command once. Returns how long it took, or an error message.
pub async fn run(program: &str, image: &str) -> Result<Duration, String> {
    let since = Instant::now();
    let ended = Command::new(program)
        .args(["run", "--rm", image, "true"])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .output()
        .await;
    let latency = since.elapsed();
    match ended {
        Ok(output) if output.status.success() => Ok(latency),
        Ok(output) => {
            let words = String::from_utf8_lossy(&output.stderr);
            Err(format!(
                "{}: {}",
                output.status,
                words.lines().next().unwrap_or("nothing on its standard error")
            ))
        }
        Err(error) => Err(format!("cannot start {program}: {error}")),
    }
}
