//! `troupe top`: a live view of the cluster on the terminal.
//!
//! This file has the event loop, which handles key presses and API responses. `view` and `draw` do no I/O.

pub(crate) mod draw;
pub(crate) mod snapshot;
mod terminal;
pub(crate) mod view;

use std::io::IsTerminal as _;
use std::pin::pin;
use std::time::Duration;

use ratatui::crossterm::event::Event;

use super::interrupts::Interrupts;
use super::{Client, Failure, colour, times};
use snapshot::Snapshot;
use terminal::Terminal;
use view::{KeyAction, View};

/// Delay between the end of one refresh and the start of the next.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(client: &Client, json: bool) -> Result<u8, Failure> {
    let is_dumb = std::env::var_os("TERM").is_some_and(|term| term == "dumb");
    if json || is_dumb || !std::io::stdin().is_terminal() || !std::io::stdout().is_terminal() {
        return Err(Failure::NoTerminal);
    }
    // Fetch once before taking over the terminal, so that a wrong address or token is reported normally.
    let mut view = View::new(Snapshot::fetch(client, None).await?);
    let interrupts = Interrupts::listen()?;
    let mut terminal = Terminal::open()?;
    let refresh = |delay: Duration, run: Option<String>| async move {
        tokio::time::sleep(delay).await;
        Snapshot::fetch(client, run.as_deref()).await
    };
    let mut answer = pin!(refresh(REFRESH_INTERVAL, None));
    loop {
        terminal.draw(|frame| draw::draw(frame, &mut view, times::now(), colour::is_allowed()))?;
        tokio::select! {
                    () = interrupts.wait_for(1) => return Ok(0),
                    event = terminal.event() => {
                        let Event::Key(key) = event? else { continue };
        // Windows also reports when a key comes up.
        if key.is_release() { continue; }
                        match view.press(key) {
                            KeyAction::Draw => {}
                            KeyAction::Fetch => answer.set(refresh(Duration::ZERO, view.opened.clone())),
                            KeyAction::Quit => return Ok(0),
                        }
                    }
                    fetched = &mut answer => {
                        match fetched {
                            Ok(snapshot) => view.update(snapshot),
                            Err(failure) if failure.is_temporary() => view.error = Some(failure.to_string()),
                            Err(failure) => return Err(failure),
                        }
                        answer.set(refresh(REFRESH_INTERVAL, view.opened.clone()));
                    }
                }
    }
}
