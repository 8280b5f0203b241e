//! Checks the files that the first release wrote into a container's control directory, and its init's
//! answers. Containers of one release may run under nodes of another, so the formats must not change.
//! `golden/control.txt` has lines `NAME HEX`.

use job_protocol::permit::Permit;
use job_protocol::wire::{Frame, FrameKind, Order, Outcome, Plan, Work};

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn golden(name: &str) -> Result<Vec<u8>> {
    let mut lines = include_str!("golden/control.txt").lines().filter_map(|line| line.split_once(' '));
    let (_, hex) = lines.find(|(of, _)| *of == name).ok_or(format!("there is no {name}"))?;
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16);
    Ok((0..hex.len()).step_by(2).map(byte).collect::<std::result::Result<_, _>>()?)
}

#[test]
fn plans_permits_and_orders_match_the_first_release() -> Result {
    let plan = Plan { workspace: "/workspace".into(), timeout_ms: 300_000, grace_ms: 10_000, drain_ms: 2000 };
    assert_eq!((Plan::decode(&golden("plan")?)?, plan.encode()), (plan, golden("plan")?));

    let permit = Permit { until_ms: 2_658_417, paused_ms: 0 };
    assert_eq!(permit.encode()[..], golden("permit")?);

    let order = Order::decode(&golden("order")?)?;
    let Work::Run(run) = &order.work else { return Err("it runs something".into()) };
    assert_eq!(
        (order.step, order.stopping, order.timeout_ms, run.files, run.last),
        (0, false, 0, true, false)
    );
    assert!(run.script.starts_with(b"echo \"a=b\" >> $GITHUB_OUTPUT\n"));
    assert_eq!((run.env.len(), &run.env[0]), (48, &("CI".to_owned(), "true".to_owned())));
    assert_eq!(order.encode(), golden("order")?);
    for (name, work) in [("order.host", Work::Host), ("order.finish", Work::Finish { success: true })] {
        let order = Order { step: 7, stopping: true, timeout_ms: 5, work };
        assert_eq!((Order::decode(&golden(name)?)?, order.encode()), (order, golden(name)?), "{name}");
    }
    Ok(())
}

#[test]
fn spool_format_matches_the_first_release() -> Result {
    let spool = golden("spool")?;
    let mut at = 0;
    let mut said = Vec::new();
    while let Some((frame, len)) = Frame::decode(&spool[at..])? {
        assert_eq!(frame.encode(), spool[at..at + len]);
        at += len;
        said.push(match frame.kind {
            FrameKind::Stdout(bytes) => format!("{} {}", frame.step, String::from_utf8(bytes)?.trim_end()),
            FrameKind::OrderStarted { order } => format!("{} begins {order}", frame.step),
            FrameKind::OrderOver { order, exit_code: Some(0), signal: None, outcome, bad_files: 0 } => {
                format!("{} ends {order} {outcome:?}", frame.step)
            }
            FrameKind::File { file, bytes } => format!("{} file {file} {}", frame.step, bytes.len()),
            other => return Err(format!("{other:?}").into()),
        });
    }
    assert_eq!(at, spool.len());
    let expected = [
        "0 begins 1",
        "0 ::notice file=x.c,line=3::hello",
        "0 ::add-mask::hidden",
        "0 this is hidden",
        "0 file 0 4",
        "0 file 1 4",
        "0 ends 1 Succeeded",
        "1 begins 2",
        "1 ends 2 Succeeded",
        "2 begins 3",
        "2 got b d",
    ];
    assert_eq!(said, expected);

    let killed = FrameKind::OrderOver {
        order: 9,
        exit_code: None,
        signal: Some(9),
        outcome: Outcome::Cancelled,
        bad_files: 3,
    };
    for (name, kind) in [
        ("frame.stderr", FrameKind::Stderr(b"x".to_vec())),
        ("frame.killed", killed),
        ("frame.stopping", FrameKind::Stopping { outcome: Outcome::TimedOut }),
    ] {
        assert_eq!(Frame { at_ms: 7, step: 3, kind }.encode(), golden(name)?, "{name}");
    }
    Ok(())
}
