//! Injects each fault and undoes it. Counts the effect of each fault where it can be observed, so that a
//! fault without effect is recognized.

use std::time::Duration;

use rustix::process::Signal;

use super::{Class, Planned, accidents, log, output};
use crate::history::{Fault, Gap, Nanos};
use crate::link_quality::LinkQuality;
use crate::now_nanos;
use crate::wires::Pair;
use crate::world::{World, within};

/// The free space that nodes require, in MiB (`raft.min_free_mib`).
pub const MIN_FREE_MIB: u64 = 48;
/// The error of a clock that the nodes tolerate.
pub const NEAR_CLOCK_MILLIS: u64 = 2_000;
/// The longest time that a process may take to exit after SIGTERM.
const TO_END: Duration = Duration::from_secs(30);

/// The longest time that a restarted node may take to serve requests.
const TO_SERVE: Duration = Duration::from_secs(10);

/// The result of a fault.
pub(super) struct Done {
    pub(super) nodes: Vec<usize>,
    pub(super) words: String,
    pub(super) effect: u64,
}

/// Injects the fault, waits, and undoes it.
pub async fn act(world: &World, fault: &Planned) {
    if matches!(fault.class, Class::KillLeader | Class::CutLeader) {
        world.wait_for_leader().await;
    }
    let began = now_nanos();
    let done = match fault.class {
        Class::Kill | Class::KillLeader | Class::KillAll | Class::PeersAway => {
            kill(world, fault, began).await
        }
        Class::Freeze => freeze(world, fault, began).await,
        Class::Restart => restart(world, fault, began).await,
        Class::OtherSettings => super::settings::other_settings(world, fault).await,
        Class::Engine => engine(world, fault, began).await,
        Class::Split | Class::CutLeader | Class::OneWay | Class::CutAll => cut(world, fault).await,
        Class::SlowLinks | Class::LossyLinks => link_quality(world, fault).await,
        Class::LargePackets => large_packets(world, fault).await,
        Class::SlowDisk | Class::StalledDisk => slow_disk(world, fault).await,
        Class::FullDisk => full_disk(world, fault).await,
        Class::Clock | Class::FarClock => clock(world, fault).await,
        Class::FlippedByte => output::flipped_byte(world, fault).await,
        Class::FullDuringUpload => output::full_during_upload(world, fault).await,
        Class::LostDuringCopy => output::lost_during_copy(world, fault).await,
        Class::ShortenedLog => log::shortened_log(world, fault).await,
        Class::FillingJob => accidents::filling_job(world, fault).await,
        Class::Clone => accidents::clone(world, fault, began).await,
    };
    let Done { nodes, words, effect } = done;
    world.hit(Fault { class: fault.class, nodes, words, began, ended: now_nanos(), effect });
}

/// Undoes all faults, whoever injected them.
pub async fn heal(world: &World) {
    if let Some(engine) = &mut *world.engine.lock().await
        && !engine.runs()
    {
        engine.resume().await;
    }
    let mut cluster = world.cluster.lock().await;
    cluster.heal();
    for disk in &cluster.disks {
        disk.empty();
    }
    for node in &cluster.nodes {
        if let Some(shim) = &node.shim {
            shim.sync_takes(Duration::ZERO);
            shim.clock_is_ahead(0);
        }
        if node.runs() {
            node.signal(Signal::CONT);
        }
    }
    cluster.start_all();
    for gap in world.history().gaps.iter_mut().filter(|gap| gap.ended == Nanos::MAX) {
        gap.ended = now_nanos();
    }
}

pub(super) fn some_node(world: &World, fault: &Planned) -> usize {
    (fault.whom % world.clients.len() as u64) as usize
}

/// For faults that hit what no worker has.
pub(super) fn some_peer(world: &World, fault: &Planned) -> usize {
    (fault.whom % world.peers as u64) as usize
}

async fn kill(world: &World, fault: &Planned, began: Nanos) -> Done {
    let nodes = match fault.class {
        Class::KillAll => (0..world.clients.len()).collect(),
        Class::PeersAway => (0..world.peers).collect(),
        Class::KillLeader => vec![world.leader()],
        _ => vec![some_node(world, fault)],
    };
    kill_nodes(world, &nodes, fault, began).await
}

pub(super) async fn kill_nodes(world: &World, nodes: &[usize], fault: &Planned, began: Nanos) -> Done {
    let mut hit = Vec::new();
    {
        let mut cluster = world.cluster.lock().await;
        for number in nodes {
            if cluster.nodes[*number].runs() {
                cluster.nodes[*number].kill();
                hit.push(*number);
            }
        }
    }
    world.rest(fault.lasts).await;
    let mut cluster = world.cluster.lock().await;
    for number in &hit {
        cluster.start_node(*number);
        world.was_away(*number, began);
    }
    let effect = hit.len() as u64;
    Done { nodes: hit, words: String::new(), effect }
}

async fn freeze(world: &World, fault: &Planned, began: Nanos) -> Done {
    let number = some_node(world, fault);
    let runs = {
        let cluster = world.cluster.lock().await;
        let node = &cluster.nodes[number];
        if node.runs() {
            node.signal(Signal::STOP);
        }
        node.runs()
    };
    world.rest(fault.lasts).await;
    let cluster = world.cluster.lock().await;
    if cluster.nodes[number].runs() {
        cluster.nodes[number].signal(Signal::CONT);
    }
    world.was_away(number, began);
    Done { nodes: vec![number], words: String::new(), effect: u64::from(runs) }
}

async fn restart(world: &World, fault: &Planned, began: Nanos) -> Done {
    let number = some_node(world, fault);
    // Wait until the node serves requests: a process that has just started does not handle the signal yet and
    // dies of it.
    let client = &world.clients[number];
    let served = within(TO_SERVE, async || client.found("/v1/cluster").await).await.is_some();
    let began = now_nanos().max(began);
    world.leaving.lock().unwrap().insert(number);
    let asked = {
        let cluster = world.cluster.lock().await;
        let runs = cluster.nodes[number].runs();
        if runs {
            cluster.nodes[number].signal(Signal::TERM);
        }
        runs
    };
    if asked {
        let status = within(TO_END, async || world.cluster.lock().await.nodes[number].has_ended()).await;
        let mut cluster = world.cluster.lock().await;
        let node = &mut cluster.nodes[number];
        match status {
            None => {
                let words = format!(
                    "{} did not exit within {TO_END:?} after SIGTERM:\n{}",
                    node.name,
                    node.log_tail()
                );
                node.kill();
                world.died(words);
            }
            Some(status) if served && !status.success() => {
                world.died(format!("{} exited with {status} after SIGTERM:\n{}", node.name, node.log_tail()));
            }
            Some(_) => *world.history().waits.entry("deaths".to_owned()).or_default() += 1,
        }
    }
    world.rest(fault.lasts).await;
    let mut cluster = world.cluster.lock().await;
    if !cluster.nodes[number].runs() {
        cluster.start_node(number);
    }
    world.leaving.lock().unwrap().remove(&number);
    world.was_away(number, began);
    Done { nodes: vec![number], words: String::new(), effect: u64::from(asked) }
}

async fn engine(world: &World, fault: &Planned, began: Nanos) -> Done {
    let mut engine = world.engine.lock().await;
    let effect = u64::from(engine.is_some());
    if let Some(engine) = &mut *engine {
        engine.stop().await;
        world.rest(fault.lasts).await;
        engine.resume().await;
        world.history().engine.push(Gap { node: 0, began, ended: now_nanos() });
    }
    Done { nodes: (0..world.clients.len()).collect(), words: String::new(), effect }
}

/// Returns the affected nodes and the pairs of nodes between which no data flows.
fn pairs(world: &World, fault: &Planned) -> (Vec<usize>, Vec<Pair>) {
    let all = 0..world.clients.len();
    let between = |few: &[usize], there: bool, back: bool| {
        let mut pairs = Vec::new();
        let few = few.to_vec();
        for other in all.clone().filter(|other| !few.contains(other)) {
            for one in &few {
                pairs.extend(there.then_some((*one, other)));
                pairs.extend(back.then_some((other, *one)));
            }
        }
        (few, pairs)
    };
    let minority: Vec<usize> =
        (0..(all.len() - 1) / 2).map(|number| (some_node(world, fault) + number) % all.len()).collect();
    match fault.class {
        Class::Split => between(&minority, true, true),
        Class::CutLeader => between(&[world.leader()], true, true),
        Class::LargePackets => between(&[some_node(world, fault)], true, true),
        Class::OneWay => {
            let there = fault.strength < 0.5;
            between(&[some_node(world, fault)], there, !there)
        }
        _ => {
            let pair =
                |one: usize| all.clone().filter(move |other| *other != one).map(move |other| (one, other));
            (all.clone().collect(), all.clone().flat_map(pair).collect())
        }
    }
}

async fn cut(world: &World, fault: &Planned) -> Done {
    let (nodes, pairs) = pairs(world, fault);
    let before = {
        let cluster = world.cluster.lock().await;
        cluster.cut(&pairs);
        cluster.wires().done()
    };
    world.rest(fault.lasts).await;
    let cluster = world.cluster.lock().await;
    cluster.wires().cut(&[]);
    let effect = cluster.wires().done().held - before.held;
    Done { nodes, words: format!("cut {pairs:?}, data was held back {effect} times"), effect }
}

async fn large_packets(world: &World, fault: &Planned) -> Done {
    let (nodes, pairs) = pairs(world, fault);
    let before = {
        let cluster = world.cluster.lock().await;
        cluster.wires().lose_large_packets(&pairs);
        cluster.wires().done()
    };
    world.rest(fault.lasts).await;
    let cluster = world.cluster.lock().await;
    cluster.wires().lose_large_packets(&[]);
    let effect = cluster.wires().done().held - before.held;
    Done { nodes, words: format!("{effect} connections were held at a large packet"), effect }
}

async fn link_quality(world: &World, fault: &Planned) -> Done {
    let strength = fault.strength;
    let millis = |most: f64| Duration::from_millis((most * strength) as u64 + 5);
    let link_quality = match fault.class {
        Class::SlowLinks => LinkQuality {
            delay: millis(80.0),
            jitter: millis(80.0),
            bytes_per_second: Some(2 << 20),
            ..LinkQuality::default()
        },
        _ => LinkQuality {
            stalls: 10 + (strength * 90.0) as u32,
            breaks: 2 + (strength * 20.0) as u32,
            ..LinkQuality::default()
        },
    };
    let all = Planned { class: Class::CutAll, ..*fault };
    let (nodes, pairs) = pairs(world, &all);
    let before = {
        let cluster = world.cluster.lock().await;
        cluster.wires().link_quality(&pairs, link_quality);
        cluster.wires().done()
    };
    world.rest(fault.lasts).await;
    let cluster = world.cluster.lock().await;
    cluster.wires().link_quality(&[], link_quality);
    let done = cluster.wires().done();
    let delayed = done.delayed - before.delayed;
    let broken = done.broken - before.broken;
    let effect = if fault.class == Class::SlowLinks { delayed } else { broken };
    Done {
        nodes,
        words: format!("{link_quality:?}: {delayed} chunks delivered, {broken} connections broken"),
        effect,
    }
}

async fn slow_disk(world: &World, fault: &Planned) -> Done {
    let number = some_node(world, fault);
    let longer = Duration::from_millis(50 + (fault.strength * 1450.0) as u64);
    let shim = world.cluster.lock().await.nodes[number].shim.clone();
    let Some(shim) = shim else { return Done { nodes: vec![number], words: String::new(), effect: 0 } };
    let before = shim.syncs();
    let words = if fault.class == Class::StalledDisk {
        shim.stall_syncs();
        "were held".to_owned()
    } else {
        shim.sync_takes(longer);
        format!("took {longer:?} longer")
    };
    world.rest(fault.lasts).await;
    shim.sync_takes(Duration::ZERO);
    let effect = shim.syncs() - before;
    Done { nodes: vec![number], words: format!("{effect} syncs {words}"), effect }
}

async fn full_disk(world: &World, fault: &Planned) -> Done {
    let number = some_node(world, fault);
    // A nearly full disk differs from a full one, on which the log has only its reserve.
    let left = if fault.strength < 0.5 { MIN_FREE_MIB / 2 } else { 2 };
    let full = {
        let cluster = world.cluster.lock().await;
        let Some(disk) = cluster.disks.get(number) else {
            return Done { nodes: vec![number], words: String::new(), effect: 0 };
        };
        disk.leave(left);
        disk.free() < MIN_FREE_MIB << 20
    };
    world.rest(fault.lasts).await;
    world.cluster.lock().await.disks[number].empty();
    Done { nodes: vec![number], words: format!("{left} MiB left"), effect: u64::from(full) }
}

async fn clock(world: &World, fault: &Planned) -> Done {
    let number = some_node(world, fault);
    let far = [60_000, 3_600_000, 365 * 24 * 3_600_000][(fault.strength * 3.0) as usize % 3];
    let size = if fault.class == Class::FarClock { far } else { NEAR_CLOCK_MILLIS.cast_signed() };
    let millis = if fault.whom & (1 << 32) == 0 { size } else { -size };
    let shim = world.cluster.lock().await.nodes[number].shim.clone();
    let Some(shim) = shim else { return Done { nodes: vec![number], words: String::new(), effect: 0 } };
    let before = shim.reads();
    shim.clock_is_ahead(millis);
    world.rest(fault.lasts).await;
    shim.clock_is_ahead(0);
    let effect = shim.reads() - before;
    Done { nodes: vec![number], words: format!("{millis} ms off, read {effect} times"), effect }
}
