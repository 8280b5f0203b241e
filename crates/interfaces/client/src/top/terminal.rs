//! Takes over the terminal, and restores it when dropped or on a panic.

use std::io;
use std::mem::ManuallyDrop;
use std::time::Duration;

use ratatui::crossterm::event::{self, Event};
use ratatui::{DefaultTerminal, Frame};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// How often the input thread checks whether it should exit.
const KEY_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub struct Terminal {
    /// Never dropped, because ratatui's destructor prints its errors and panics if the terminal is closed.
    screen: ManuallyDrop<DefaultTerminal>,
    events: mpsc::Receiver<io::Result<Event>>,
    _reader: JoinSet<()>,
}

impl Terminal {
    pub fn open() -> io::Result<Self> {
        let screen = ratatui::try_init().inspect_err(|_| drop(ratatui::try_restore()))?;
        let (sender, events) = mpsc::channel(16);
        let mut reader = JoinSet::new();
        reader.spawn_blocking(move || {
            while !sender.is_closed() {
                let event =
                    event::poll(KEY_POLL_INTERVAL).and_then(|ready| ready.then(event::read).transpose());
                if let Some(event) = event.transpose() {
                    let _closed = sender.blocking_send(event);
                }
            }
        });
        Ok(Self { screen: ManuallyDrop::new(screen), events, _reader: reader })
    }

    pub fn draw(&mut self, draw: impl FnOnce(&mut Frame<'_>)) -> io::Result<()> {
        self.screen.draw(draw).map(drop)
    }

    /// Waits for the next terminal event, such as a key press or a resize.
    pub async fn event(&mut self) -> io::Result<Event> {
        self.events.recv().await.ok_or(io::ErrorKind::UnexpectedEof)?
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // These fail only if there is no terminal left to restore.
        drop(ratatui::try_restore());
        drop(self.screen.show_cursor());
    }
}
