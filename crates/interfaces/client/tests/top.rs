//! The keys and the drawing of `troupe top`, on a screen in memory.

use api_model::dto::{JobView, RunView};
use client::internals::top::{KeyAction, Pane, Snapshot, View, draw};
use ratatui::backend::TestBackend;
use ratatui::buffer::{Buffer, Cell};
use ratatui::crossterm::event::KeyCode;
use ratatui::style::Color;
use serde_json::json;

use crate::samples::{job, run};

fn snapshot() -> Snapshot {
    let node = |name: &str, busy: u16, slots: u16, lost: bool| {
        json!({ "id": name, "name": name, "http_addr": "", "cluster_addr": "", "labels": ["linux"],
            "cpu_millis": 1, "memory_mib": 1, "slots": slots, "busy": busy, "drain": false, "leaving": false,
            "lost": lost, "version": "", "unreachable": false, "obstacles": [], "pool": "", "attributes": {},
            "taints": [], "disk_mib": 0, "reserved_disk_mib": 0, "devices": {}, "busy_devices": {}, "worker": false })
    };
    let nodes = json!([node("one", 1, 64, false), node("two", 0, 2, true)]);
    let queue = vec![JobView { reason: Some("all nodes are full".to_owned()), ..job("test", "queued") }];
    Snapshot {
        addr: "http://one:7070".to_owned(),
        leader: Some("one".to_owned()),
        nodes: serde_json::from_value(nodes).unwrap(),
        runs: vec![run(1, None), run(2, Some("failed"))],
        run: Some(RunView { jobs: queue.clone(), ..run(1, None) }),
        queue,
        has_more_queued: true,
        ..Snapshot::default()
    }
}

fn buffer(view: &mut View, (width, height): (u16, u16), has_colours: bool) -> Buffer {
    let mut terminal = ratatui::Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| draw(frame, view, 31_000, has_colours)).unwrap();
    terminal.backend().buffer().clone()
}

/// Returns the lines that have text, without rules.
fn lines(view: &mut View, size: (u16, u16)) -> Vec<String> {
    let line = |cells: &[Cell]| {
        cells.iter().map(Cell::symbol).collect::<String>().trim_end_matches([' ', '─']).to_owned()
    };
    buffer(view, size, true).content.chunks(size.0.into()).map(line).filter(|line| !line.is_empty()).collect()
}

#[test]
fn overview_shows_nodes_queue_and_runs() {
    let expected = [
        "troupe  leader one  http://one:7070",
        "Nodes: 2, 1 of 64 slots busy",
        "NAME  STATE  JOBS  SLOTS             ROLE    LABELS",
        "one   ready  1/64  ■···············  leader  linux",
        "two   lost   0/2   ··                        linux",
        "Queue: 1+",
        "RUN     JOB   WAITS  REASON",
        "demo#1  test  30s    all nodes are full",
        "Runs: 1 open",
        "RUN     STATE   WORKFLOW  BRANCH  TOOK  AGE  TITLE",
        "demo#1  open    ci        main    30s   30s  Fix it",
        "demo#2  failed  ci        main    12s   30s  Fix it",
        "q quit  ↑↓ select  enter jobs  tab next pane",
    ];
    assert_eq!(lines(&mut View::new(snapshot()), (80, 24)), expected);
}

#[test]
fn small_terminal_shows_the_focused_pane_and_scrolls() {
    let mut view = View::new(snapshot());
    view.press(KeyCode::End.into());
    assert_eq!(lines(&mut view, (20, 5))[1..4], ["Runs: 1 open", "RUN     STATE", "demo#2  failed"]);
    for (key, row) in
        [(KeyCode::Tab, "one "), (KeyCode::Tab, "demo#1  test"), (KeyCode::Enter, "test  queued")]
    {
        view.press(key.into());
        for size in [(0, 0), (1, 1), (2, 30), (200, 2), (5, 4)] {
            buffer(&mut view, size, true);
        }
        assert!(lines(&mut view, (20, 5))[3].starts_with(row), "{row}");
    }
}

#[test]
fn selection_follows_its_run_and_a_removed_run_closes() {
    let mut view = View::new(snapshot());
    view.press(KeyCode::Down.into());
    view.update(Snapshot { runs: vec![run(3, None), run(1, None), run(2, None)], ..snapshot() });
    assert_eq!(view.press(KeyCode::Enter.into()), KeyAction::Fetch);
    assert_eq!(view.opened, Some(run(2, None).id));
    assert_eq!(lines(&mut view, (80, 24))[1], "loading", "the snapshot has the jobs of another run");
    view.update(Snapshot::default());
    assert_eq!((view.focus(), view.press(KeyCode::Enter.into())), (Pane::Runs, KeyAction::Draw));
    assert_eq!(lines(&mut view, (80, 24))[0], "troupe  no leader");
}

#[test]
fn control_characters_are_replaced_everywhere() {
    let nasty = || "a\u{1b}[2J\u{202e}\nb".to_owned();
    let job = JobView { reason: Some(nasty()), ..job(&nasty(), "queued") };
    let run = RunView { title: nasty(), error: Some(nasty()), jobs: vec![job.clone()], ..run(1, None) };
    let mut view =
        View::new(Snapshot { queue: vec![job], runs: vec![run.clone()], run: Some(run), ..snapshot() });
    view.error = Some(nasty());
    for places in [4, 6] {
        let screen = lines(&mut view, (120, 24)).concat();
        assert_eq!(screen.matches("a\u{fffd}[2J\u{fffd}\u{fffd}b").count(), places, "{screen}");
        view.press(KeyCode::Enter.into());
    }
}

#[test]
fn colours_can_be_turned_off() {
    for has_colours in [true, false] {
        let screen = buffer(&mut View::new(snapshot()), (80, 24), has_colours);
        assert_eq!(screen.content.iter().any(|cell| cell.fg != Color::Reset), has_colours);
    }
}
