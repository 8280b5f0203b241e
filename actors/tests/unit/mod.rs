//! Tests of single parts, which start no actor.

mod envelope;
mod expansions;
mod fitness;
mod intents;
mod lanes;
mod leases;
mod margin;
mod reaper;
mod resealing;
mod schedules;
mod stalls;
mod status_board;
mod status_words;
