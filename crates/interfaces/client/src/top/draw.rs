//! Draws the `troupe top` screen. All text goes through [`text`], which replaces terminal control characters.

use common::duration;
use ratatui::Frame;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Rect};
use ratatui::style::{Color, Style, Stylize as _};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Borders, Paragraph, Row, Table, Wrap};

use super::snapshot::Snapshot;
use super::view::{Pane, View, run_id};
use crate::nodes::NodeNames;
use crate::{colour, jobs, run_view, table, times};
use api_model::dto::{JobView, NodeView, RunView};

/// If fewer lines are available, only the focused pane is drawn.
const MIN_LINES_FOR_ALL_PANES: u16 = 14;
/// Maximum width of a table column. The last column is exempt and takes the remaining space.
const MAX_COLUMN_WIDTH: usize = 26;
const COLUMN_GAP: u16 = 2;
/// Maximum width of a node's slot usage bar. If the node has more slots, the bar is scaled down.
const MAX_SLOT_BAR_WIDTH: usize = 16;

/// The title and table of one pane. Columns that do not fit the terminal are dropped from the right.
struct PaneContent {
    pane: Pane,
    title: String,
    columns: &'static [&'static str],
    rows: Vec<Vec<Span<'static>>>,
}

pub fn draw(frame: &mut Frame<'_>, view: &mut View, now: u64, has_colours: bool) {
    let [top, body, bottom] = Layout::vertical([Length(1), Fill(1), Length(1)]).areas(frame.area());
    frame.render_widget(headline(view, now), top);
    let keys = if view.focus() == Pane::Jobs {
        draw_run(frame, body, view, now);
        "q quit  ↑↓ select  esc back"
    } else {
        draw_overview(frame, body, view, now);
        "q quit  ↑↓ select  enter jobs  tab next pane"
    };
    frame.render_widget(text(keys).dim(), bottom);
    if !has_colours {
        let area = frame.area();
        frame.buffer_mut().set_style(area, Color::Reset);
    }
}

fn draw_overview(frame: &mut Frame<'_>, area: Rect, view: &mut View, now: u64) {
    let lists = [node_list(&view.snapshot), queue_list(&view.snapshot, now), run_list(&view.snapshot, now)];
    let heights = lists.each_ref().map(|list| match list.pane {
        pane if area.height < MIN_LINES_FOR_ALL_PANES => {
            Length(if pane == view.focus() { area.height } else { 0 })
        }
        Pane::Runs => Fill(1),
        _ => Length((list.rows.len() + 2).min(usize::from(area.height / 3)) as u16),
    });
    for (list, area) in lists.into_iter().zip(Layout::vertical(heights).areas::<3>(area)) {
        draw_list(frame, area, view, list);
    }
}

fn draw_run(frame: &mut Frame<'_>, area: Rect, view: &mut View, now: u64) {
    let Some(run) = view.run() else { return frame.render_widget(text("loading"), area) };
    // Repeat the selected job's reason below the table, where it has more room.
    let job = run.jobs.get(view.selected(Pane::Jobs));
    let notes =
        [job.map(|job| format!("troupe logs {}", job.id)), job.and_then(jobs::reason), run.error.clone()];
    let notes: Vec<Line<'_>> = notes.iter().flatten().map(|note| text(note).into()).collect();
    let [above, below] = Layout::vertical([Fill(1), Length((area.height / 4).min(5))]).areas(area);
    frame.render_widget(Paragraph::new(notes).wrap(Wrap { trim: true }), below);
    let list = job_list(run, now);
    draw_list(frame, above, view, list);
}

fn draw_list(frame: &mut Frame<'_>, area: Rect, view: &mut View, list: PaneContent) {
    let has_focus = list.pane == view.focus();
    let title = text(&format!("{} ", list.title)).not_dim();
    let block = Block::new().borders(Borders::TOP).border_style(Style::new().dim());
    let block = block.title(if has_focus { title.bold() } else { title });
    if list.rows.is_empty() {
        return frame.render_widget(block, area);
    }
    let widths = column_widths(&list, area.width);
    let shown = widths.len();
    let table = Table::new(list.rows.into_iter().map(|row| Row::new(row.into_iter().take(shown))), widths)
        .header(Row::new(list.columns[..shown].iter().copied()).dim())
        .column_spacing(COLUMN_GAP)
        .row_highlight_style(if has_focus { Style::new().reversed() } else { Style::new() })
        .block(block);
    frame.render_stateful_widget(table, area, view.table(list.pane));
}

/// Returns the widths of the columns that fit.
fn column_widths(list: &PaneContent, mut space: u16) -> Vec<u16> {
    let mut widths = Vec::new();
    for (index, name) in list.columns.iter().enumerate() {
        if usize::from(space) < name.len() {
            break;
        }
        let widest = list.rows.iter().map(|row| row[index].width()).fold(name.len(), usize::max);
        let width = if index + 1 == list.columns.len() {
            space
        } else {
            space.min(widest.min(MAX_COLUMN_WIDTH) as u16)
        };
        widths.push(width);
        space = (space - width).saturating_sub(COLUMN_GAP);
    }
    widths
}

fn headline(view: &View, now: u64) -> Line<'static> {
    let Snapshot { addr, at, leader, nodes, .. } = &view.snapshot;
    if let Some(error) = &view.error {
        let age = duration::format(now.saturating_sub(*at));
        return text(&format!("no answer for {age}, trying again: {error}")).red().bold().into();
    }
    let leader = match leader {
        Some(id) => text(&format!("leader {}", NodeNames::from_nodes(nodes).display(Some(id)))),
        None => text("no leader").red().bold(),
    };
    Line::from(vec![text("troupe  ").bold(), leader, text(&format!("  {addr}")).dim()])
}

fn node_list(snapshot: &Snapshot) -> PaneContent {
    let live = || snapshot.nodes.iter().filter(|node| !node.lost && !node.unreachable);
    let busy: usize = live().map(|node| node.busy).sum();
    let slots: usize = live().map(|node| usize::from(node.slots)).sum();
    let row = |node: &NodeView| {
        vec![
            text(&node.name),
            state_cell(node.state_name()),
            text(&format!("{}/{}", node.busy, node.slots)),
            text(&slot_bar(node.busy, node.slots.into())).cyan(),
            text(if snapshot.leader.as_ref() == Some(&node.id) { "leader" } else { "" }),
            text(&node.labels.join(",")),
        ]
    };
    PaneContent {
        pane: Pane::Nodes,
        title: format!("Nodes: {}, {busy} of {slots} slots busy", snapshot.nodes.len()),
        columns: &["NAME", "STATE", "JOBS", "SLOTS", "ROLE", "LABELS"],
        rows: snapshot.nodes.iter().map(row).collect(),
    }
}

fn queue_list(snapshot: &Snapshot, now: u64) -> PaneContent {
    let row = |job: &JobView| {
        let id = run_id(&job.id);
        let run =
            snapshot.runs.iter().find(|run| run.id == id).map_or_else(|| id.to_owned(), run_view::label);
        vec![
            text(&run),
            text(&job.key),
            elapsed_cell(job.queued_at, now),
            text(job.reason.as_ref().unwrap_or(&job.state)),
        ]
    };
    PaneContent {
        pane: Pane::Queue,
        title: format!("Queue: {}", format_count(snapshot.queue.len(), snapshot.has_more_queued)),
        columns: &["RUN", "JOB", "WAITS", "REASON"],
        rows: snapshot.queue.iter().map(row).collect(),
    }
}

fn run_list(snapshot: &Snapshot, now: u64) -> PaneContent {
    let row = |run: &RunView| {
        vec![
            text(&run_view::label(run)),
            state_cell(run_view::status(run)),
            text(&run.name),
            text(run_view::branch(run)),
            elapsed_cell(run.created_at, run.finished_at.unwrap_or(now)),
            elapsed_cell(run.created_at, now),
            text(run_view::title(run)),
        ]
    };
    let open = snapshot.runs.iter().filter(|run| run.outcome.is_none()).count();
    PaneContent {
        pane: Pane::Runs,
        title: format!("Runs: {} open", format_count(open, snapshot.has_more_open)),
        columns: &["RUN", "STATE", "WORKFLOW", "BRANCH", "TOOK", "AGE", "TITLE"],
        rows: snapshot.runs.iter().map(row).collect(),
    }
}

fn job_list(run: &RunView, now: u64) -> PaneContent {
    let row = |job: &JobView| {
        let node = jobs::current_node(job);
        vec![
            text(&job.key),
            state_cell(&jobs::format_state(job)),
            text(node.unwrap_or("-")),
            elapsed_cell(node.and(job.started_at), job.finished_at.unwrap_or(now)),
            text(&jobs::reason(job).unwrap_or_default()),
        ]
    };
    PaneContent {
        pane: Pane::Jobs,
        title: run_view::summary(run),
        columns: &["JOB", "STATE", "NODE", "TOOK", "REASON"],
        rows: run.jobs.iter().map(row).collect(),
    }
}

fn text(text: &str) -> Span<'static> {
    Span::raw(table::sanitize(text))
}

fn state_cell(word: &str) -> Span<'static> {
    text(word).fg(colour::for_state(word).map_or(Color::Reset, |colour| Color::Indexed(colour as u8)))
}

fn elapsed_cell(from: Option<u64>, to: u64) -> Span<'static> {
    text(&times::elapsed(from, Some(to)))
}

fn format_count(shown: usize, has_more: bool) -> String {
    format!("{shown}{}", if has_more { "+" } else { "" })
}

fn slot_bar(busy: usize, slots: usize) -> String {
    let width = slots.min(MAX_SLOT_BAR_WIDTH);
    let filled = (busy.min(slots) * width).div_ceil(slots.max(1));
    "■".repeat(filled) + &"·".repeat(width - filled)
}
