//! Histories in which every share always has jobs waiting. CPU time must follow the weights.

use domain::Policy;

use crate::scheduling::draw::{Draw, plain_node};
use crate::scheduling::log::Log;
use crate::scheduling::steady::{Steady, Stream};
use crate::scheduling::{HOUR, MINUTE, for_seeds};

const NODE_CPUS: u32 = 8;
const LARGEST: u32 = 4;
/// The CPUs of the jobs of a share.
const SIZES: [&[u32]; 5] = [&[1], &[2], &[LARGEST], &[2, 3], &[1, 2, LARGEST]];

/// Two to four shares.
struct Setting {
    draw: Draw,
    weights: Vec<u32>,
}

/// The worst of several shares or histories.
#[derive(Debug, Clone, Copy, Default)]
struct Error {
    /// Of the CPU time that the share should have got.
    percent: f64,
    cpus: f64,
    /// Of the cluster's CPU time.
    idle_percent: f64,
}

impl Error {
    fn or_worse(self, other: Self) -> Self {
        Self {
            percent: self.percent.max(other.percent),
            cpus: self.cpus.max(other.cpus),
            idle_percent: self.idle_percent.max(other.idle_percent),
        }
    }
}

fn cluster(draw: Draw, cpus: u32, weights: &[u32]) -> Steady {
    let each = cpus.min(NODE_CPUS);
    let nodes = (1..=cpus / each).map(|id| plain_node(id.into(), each, each as u16)).collect();
    Steady::new(Log::default(), draw, nodes, weights, Policy::default())
}

fn measure(steady: &mut Steady, cpus: u32, weights: &[u32], time: u64) -> Error {
    steady.streams.iter_mut().for_each(|(_, served)| served.cpu_time = 0);
    steady.run_for(time);
    let got: Vec<_> = steady.streams.iter().map(|(_, served)| served.cpu_time as f64 / time as f64).collect();
    let used: f64 = got.iter().sum();
    let idle_percent = 100.0 - 100.0 * used / f64::from(cpus);
    let errors = got.iter().zip(weights).map(|(got, weight)| {
        let fair = used * f64::from(*weight) / f64::from(weights.iter().sum::<u32>());
        Error { percent: 100.0 * (got - fair).abs() / fair, cpus: (got - fair).abs(), idle_percent }
    });
    errors.fold(Error::default(), Error::or_worse)
}

impl Setting {
    /// The cluster is at most this many times the smallest share.
    fn parts(&self) -> u32 {
        self.weights.iter().sum::<u32>().div_ceil(*self.weights.iter().min().expect("there are shares"))
    }

    /// Returns the errors of the first 12 hours, in which the averages build up, and of the next 24.
    fn saturate(mut self, cpus: u32, sizes: &[&[u32]], longest: u64) -> [Error; 2] {
        let stream = |repo| Stream {
            repo,
            cpus: self.draw.pick(sizes).to_vec(),
            longest: self.draw.within(longest / 5..=longest),
            backlog: 8 + cpus as usize / 2,
            ..Stream::default()
        };
        let streams: Vec<_> = (0..self.weights.len()).map(stream).collect();
        let mut steady = cluster(self.draw, cpus, &self.weights);
        for stream in streams {
            steady.add(stream);
        }
        [12, 24].map(|hours| measure(&mut steady, cpus, &self.weights, hours * HOUR))
    }
}

fn for_settings(divisor: u64, play: fn(u64, Setting) -> [Error; 2], is_good: fn(Error) -> bool) {
    let mut worst_early = Error::default();
    let mut worst = Error::default();
    let histories = for_seeds(divisor, |seed| {
        let mut draw = Draw::new(seed);
        let weights = (0..draw.within(2..=4)).map(|_| draw.pick(&[1, 1, 2, 3, 5])).collect();
        let [early, error] = play(seed, Setting { draw, weights });
        assert!(is_good(error), "{error:?}");
        worst_early = worst_early.or_worse(early);
        worst = worst.or_worse(error);
    });
    println!("{histories} histories: {worst:.1?}, in the first 12 hours {worst_early:.1?}");
}

#[test]
fn shares_with_jobs_of_one_size_are_within_5_percent_on_any_number_of_slots() {
    let play = |seed, setting: Setting| {
        let slots = [1, 8, 3, 64, 2, 16, 5][seed as usize % 7];
        // The average of a share with few slots must not jump too far with a single job.
        let longest = 10 * MINUTE * u64::from(slots) / u64::from(setting.parts());
        setting.saturate(slots, &[&[1]], longest.min(30 * MINUTE))
    };
    for_settings(100, play, |error| error.percent < 5.0 && error.idle_percent < 0.001);
}

#[test]
fn shares_with_room_for_two_of_the_largest_jobs_are_within_5_percent() {
    let play = |seed, setting: Setting| {
        let cpus = 2 * LARGEST * setting.parts() * [1, 1, 1, 3][seed as usize % 4];
        setting.saturate(cpus, &SIZES, 30 * MINUTE)
    };
    for_settings(100, play, |error| error.percent < 5.0);
}

/// However small a share is, one of its jobs may go out of turn every hour.
#[test]
fn small_shares_with_large_and_long_jobs_are_within_one_job() {
    let play = |seed, setting: Setting| setting.saturate([4, 8, 16][seed as usize % 3], &SIZES, HOUR);
    for_settings(50, play, |error| error.cpus < f64::from(LARGEST));
}

#[test]
fn idle_share_is_lent_and_comes_back_within_the_time_of_one_job() {
    for_seeds(100, |seed| {
        let mut draw = Draw::new(seed);
        let slots = draw.pick(&[4, 8, 32]);
        let weight = draw.pick(&[1, 3]);
        let away = draw.within(HOUR..=12 * HOUR);
        let all = u64::from(slots);
        let longest = 20 * MINUTE;
        let fair = all * u64::from(weight) / u64::from(weight + 1);
        let mut steady = cluster(draw, slots, &[1, weight]);
        let stream = Stream { cpus: vec![1], longest, backlog: 8, ..Stream::default() };
        let borrower = steady.add(stream.clone());
        steady.run_for(away);
        assert_eq!(steady.streams[borrower].1.cpu_time, all * away);
        let lender = steady.add(Stream { repo: 1, ..stream });
        for _ in 0..6 {
            steady.run_for(longest);
            let got = steady.streams[lender].1.cpus;
            assert!((fair..=fair + fair / 10 + 1).contains(&got), "{got} slots instead of {fair}");
        }
    });
}

#[test]
fn job_that_no_node_suits_costs_its_share_nothing() {
    let mut steady = cluster(Draw::new(0), 16, &[1, 1]);
    let stream = Stream { cpus: vec![1], longest: 20 * MINUTE, backlog: 8, ..Stream::default() };
    steady.add(Stream { cpus: vec![200], ..stream.clone() });
    let borrower = steady.add(stream.clone());
    steady.run_for(12 * HOUR);
    steady.add(Stream { repo: 1, ..stream });
    steady.run_for(HOUR);
    assert!((7..=8).contains(&steady.streams[borrower].1.cpus), "{:?}", steady.streams);
}
