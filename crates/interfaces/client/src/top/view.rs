//! The UI state of `troupe top`, and how key presses and refreshed data update it.

use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use ratatui::widgets::TableState;

use super::snapshot::Snapshot;
use api_model::dto::RunView;

/// Rows to move for Page Up and Page Down.
const PAGE_ROWS: isize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pane {
    Nodes,
    Queue,
    Runs,
    /// The jobs of the opened run. This pane is shown instead of the other three.
    Jobs,
}

#[derive(Debug, PartialEq, Eq)]
pub enum KeyAction {
    Draw,
    Fetch,
    Quit,
}

#[derive(Debug)]
pub struct View {
    pub snapshot: Snapshot,
    /// The error from the last refresh. While it is set, `snapshot` is stale.
    pub error: Option<String>,
    /// Id of the run whose jobs are shown.
    pub opened: Option<String>,
    overview_focus: Pane,
    tables: [TableState; 4],
}

impl View {
    pub fn new(snapshot: Snapshot) -> Self {
        Self { snapshot, error: None, opened: None, overview_focus: Pane::Runs, tables: Default::default() }
    }

    pub fn focus(&self) -> Pane {
        if self.opened.is_some() { Pane::Jobs } else { self.overview_focus }
    }

    /// Returns the opened run, once it has been fetched.
    pub fn run(&self) -> Option<&RunView> {
        self.snapshot.run.as_ref().filter(|run| self.opened.as_ref() == Some(&run.id))
    }

    pub fn selected(&self, pane: Pane) -> usize {
        self.tables[pane as usize].selected().unwrap_or(0)
    }

    pub fn table(&mut self, pane: Pane) -> &mut TableState {
        let table = &mut self.tables[pane as usize];
        // Drawing an empty table clears its selection.
        table.selected_mut().get_or_insert(0);
        table
    }

    /// Replaces the snapshot, and keeps the same entry selected in each pane even if its row moved. A
    /// selection on the first row stays there, so that new runs remain visible.
    pub fn update(&mut self, snapshot: Snapshot) {
        let selected = [Pane::Nodes, Pane::Queue, Pane::Runs].map(|pane| (pane, self.selected_id(pane)));
        self.snapshot = snapshot;
        self.error = None;
        for (pane, id) in selected {
            let row = self.ids(pane).iter().position(|other| Some(*other) == id.as_ref());
            if row.is_some() && self.selected(pane) > 0 {
                self.table(pane).select(row);
            }
        }
        if self.run().is_none() {
            self.opened = None;
        }
    }

    pub fn press(&mut self, key: KeyEvent) -> KeyAction {
        match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return KeyAction::Quit,
            KeyCode::Char('q' | 'Q') => return KeyAction::Quit,
            KeyCode::Enter | KeyCode::Right | KeyCode::Char('l') => return self.open(),
            KeyCode::Esc | KeyCode::Left | KeyCode::Char('h') => self.opened = None,
            KeyCode::Up | KeyCode::Char('k') => self.select_by(-1),
            KeyCode::Down | KeyCode::Char('j') => self.select_by(1),
            KeyCode::PageUp => self.select_by(-PAGE_ROWS),
            KeyCode::PageDown => self.select_by(PAGE_ROWS),
            KeyCode::Home | KeyCode::Char('g') => self.select_by(isize::MIN),
            KeyCode::End | KeyCode::Char('G') => self.select_by(isize::MAX),
            KeyCode::Tab => {
                self.overview_focus = match self.focus() {
                    Pane::Nodes => Pane::Queue,
                    Pane::Queue => Pane::Runs,
                    Pane::Runs => Pane::Nodes,
                    Pane::Jobs => self.overview_focus,
                }
            }
            _ => {}
        }
        KeyAction::Draw
    }

    fn open(&mut self) -> KeyAction {
        let (Pane::Runs | Pane::Queue, Some(id)) = (self.focus(), self.selected_id(self.focus())) else {
            return KeyAction::Draw;
        };
        self.opened = Some(run_id(&id).to_owned());
        *self.table(Pane::Jobs) = TableState::default();
        KeyAction::Fetch
    }

    fn select_by(&mut self, rows: isize) {
        let pane = self.focus();
        let row = self.selected(pane).saturating_add_signed(rows).min(self.ids(pane).len().saturating_sub(1));
        self.table(pane).select(Some(row));
    }

    fn selected_id(&self, pane: Pane) -> Option<String> {
        self.ids(pane).get(self.selected(pane)).copied().cloned()
    }

    fn ids(&self, pane: Pane) -> Vec<&String> {
        match pane {
            Pane::Nodes => self.snapshot.nodes.iter().map(|node| &node.id).collect(),
            Pane::Queue => self.snapshot.queue.iter().map(|job| &job.id).collect(),
            Pane::Runs => self.snapshot.runs.iter().map(|run| &run.id).collect(),
            Pane::Jobs => self.run().into_iter().flat_map(|run| &run.jobs).map(|job| &job.id).collect(),
        }
    }
}

/// Extracts the run id from a job id (`RUN.INDEX`). Returns a run id unchanged.
pub fn run_id(id: &str) -> &str {
    id.split_once('.').map_or(id, |(run, _)| run)
}
