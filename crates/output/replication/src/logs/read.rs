//! Reads the log of any attempt. If a holder (a node or the sealed blob) fails, the next holder continues at
//! the same frame.
//!
//! One round tries the holders in order until one has sent everything it has. When following a log, rounds
//! repeat, and the last round starts after the attempt has ended.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::Bytes;
use cluster_state::ClusterState;
use common::error::with_context;
use domain::{AttemptId, CopyLocation, LogRemoval};
use futures::{StreamExt, TryStreamExt, stream};
use storage::blobs::ByteStream;
use storage::logs::{Cursor, Outline, SealedReader, Selection};
use tokio::time::{Instant, sleep, timeout};

use super::holders::{Holder, Holders};
use super::serve::{LogRequest, Mode, encoded_offset, single_chunk};
use crate::ClusterStorage;
use crate::old_runs::EndedLog;
use crate::read::yield_after_each;

/// A node that does not answer within this time is retried after the others.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Delay between two rounds when following a log. A change of the log's holders ends the delay early.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How often the log's holders are checked for changes between two rounds.
const STATE_POLL: Duration = Duration::from_millis(10);
/// Following a log fails after this long without reaching any holder, so that the client can try another
/// node.
const NO_HOLDER_TIMEOUT: Duration = Duration::from_secs(15);

impl ClusterStorage {
    /// Streams a log from the output offset `from`. Shorthand for [`ClusterStorage::select_log`].
    pub async fn log(&self, attempt: AttemptId, from: u64, follow: bool) -> io::Result<ByteStream> {
        self.select_log(attempt, Selection::from_offset(from), follow).await
    }

    /// Streams the selected frames of a log. With `follow`, continues until the attempt ends. Each chunk
    /// contains only whole frames. Fails with `NotFound` if no node has the log.
    pub async fn select_log(
        &self,
        attempt: AttemptId,
        selection: Selection,
        follow: bool,
    ) -> io::Result<ByteStream> {
        let mode = if follow { Mode::Follow } else { Mode::Present };
        let mut reader = LogReader::new(self, LogRequest { attempt, selection, mode });
        let open = reader.open().await?;
        let pieces = stream::try_unfold((reader, open), |(mut reader, mut open)| async move {
            Ok(reader.next(&mut open).await?.map(|piece| (piece, (reader, open))))
        });
        Ok(yield_after_each(pieces))
    }

    /// Returns the output offset at which the last `lines` lines of a selection begin.
    pub async fn log_tail(&self, attempt: AttemptId, selection: Selection, lines: u64) -> io::Result<u64> {
        let decode = |answer: &[u8]| {
            answer
                .try_into()
                .map(u64::from_le_bytes)
                .map_err(|_| io::Error::other("its answer is not an offset"))
        };
        self.ask_until_answered(LogRequest { attempt, selection, mode: Mode::Tail(lines) }, decode).await
    }

    /// Returns the log's current outline (its table of contents). Fails with `NotFound` if no node has the
    /// log.
    pub async fn log_outline(&self, attempt: AttemptId) -> io::Result<Outline> {
        let request = LogRequest { attempt, selection: Selection::default(), mode: Mode::Outline };
        self.ask_until_answered(request, Outline::decode).await
    }

    async fn ask_until_answered<T>(
        &self,
        request: LogRequest,
        decode: fn(&[u8]) -> io::Result<T>,
    ) -> io::Result<T> {
        let mut reader = LogReader::new(self, request);
        while let Some(OpenHolder { turn, pieces, .. }) = reader.open().await? {
            match pieces.map_ok(Vec::from).try_concat().await.and_then(|answer| decode(&answer)) {
                Ok(answer) => return Ok(answer),
                Err(error) => reader.failed(turn.holder, &error),
            }
        }
        Err(reader.not_found_error())
    }

    async fn ask_holder(&self, holder: Holder, request: LogRequest) -> io::Result<ByteStream> {
        let log = match holder {
            Holder::First(node) | Holder::Other(node) => return self.request_log(node, request).await,
            Holder::Sealed(blob) => SealedReader::open(self.clone(), blob).await?,
        };
        match request.mode {
            Mode::Tail(lines) => log.tail(request.selection, lines).await.map(encoded_offset),
            Mode::Outline => log.outline().await?.encode().map(single_chunk),
            Mode::Present | Mode::Follow => Ok(log.frames(request.selection)),
        }
    }
}

#[derive(Clone, Copy)]
struct HolderTurn {
    holder: Holder,
    /// Timeout for each response from this holder. The connection has its own timeout as well.
    limit: Duration,
}

struct OpenHolder {
    turn: HolderTurn,
    pieces: ByteStream,
    /// Whether the holder keeps the stream open for new frames. If so, no timeout applies.
    follows: bool,
    progressed: bool,
}

#[derive(Default)]
struct Round {
    holders: Holders,
    turns: VecDeque<HolderTurn>,
    /// Error messages from holders that may have the log.
    failures: Vec<String>,
    /// Whether some holder was read to its end.
    was_read: bool,
}

struct LogReader {
    storage: ClusterStorage,
    attempt: AttemptId,
    mode: Mode,
    cursor: Cursor,
    round: Round,
    /// When the last connection to a holder ended. None until one has.
    connected_at: Option<Instant>,
    /// When a live stream was last open, or new frames last arrived.
    heard_at: Instant,
}

impl LogReader {
    fn new(storage: &ClusterStorage, LogRequest { attempt, selection, mode }: LogRequest) -> Self {
        let storage = storage.clone();
        let cursor = Cursor::new(selection);
        let mut reader = Self {
            storage,
            attempt,
            mode,
            cursor,
            round: Round::default(),
            connected_at: None,
            heard_at: Instant::now(),
        };
        reader.begin_round();
        reader
    }

    fn holders(&self) -> Holders {
        let state = self.storage.parts.replica.state();
        match self.old_log(&state) {
            Some(EndedLog { sealed, log_bytes, .. }) => {
                Holders { order: Vec::from_iter(sealed.map(Holder::Sealed)), is_running: false, log_bytes }
            }
            None => Holders::from_state(&state, self.attempt, self.storage.parts.node),
        }
    }

    /// Returns None unless the attempt has left the state.
    fn old_log(&self, state: &ClusterState) -> Option<EndedLog> {
        let log = self.storage.old_output.as_ref()?.log?;
        (log.attempt == self.attempt && !state.attempts.contains(&self.attempt)).then_some(log)
    }

    fn is_outdated(&self) -> bool {
        self.holders() != self.round.holders
    }

    fn follows(&self) -> bool {
        self.mode == Mode::Follow && self.round.holders.is_running
    }

    fn begin_round(&mut self) {
        let holders = self.holders();
        let local_place = self.storage.parts.node;
        let turn = |&holder| match holder {
            Holder::First(node) | Holder::Other(node) if node != local_place && holders.order.len() > 1 => {
                HolderTurn { holder, limit: FAILOVER_TIMEOUT }
            }
            _ => HolderTurn { holder, limit: Duration::MAX },
        };
        self.round = Round { turns: holders.order.iter().map(turn).collect(), holders, ..Round::default() };
    }

    /// Connects to the next holder. Returns None at the end of the log.
    async fn open(&mut self) -> io::Result<Option<OpenHolder>> {
        loop {
            while let Some(turn) = self.round.turns.pop_front() {
                // Follow only the original log, because a replica may stop growing while the attempt
                // continues.
                let follows = self.follows() && matches!(turn.holder, Holder::First(_));
                let mode = if self.mode == Mode::Follow && !follows { Mode::Present } else { self.mode };
                let request = LogRequest { attempt: self.attempt, selection: self.cursor.resume(), mode };
                match timeout(turn.limit, self.storage.ask_holder(turn.holder, request)).await {
                    Ok(Ok(pieces)) => {
                        return Ok(Some(OpenHolder { turn, pieces, follows, progressed: false }));
                    }
                    Ok(Err(error)) => self.failed(turn.holder, &error),
                    Err(_) => self.postpone(turn.holder),
                }
            }
            if !self.needs_another_round().await? {
                return Ok(None);
            }
            self.begin_round();
        }
    }

    async fn needs_another_round(&self) -> io::Result<bool> {
        let Round { failures, was_read, .. } = &self.round;
        if self.follows()
            && (failures.is_empty() || self.connected_at.is_some_and(|at| at.elapsed() < NO_HOLDER_TIMEOUT))
        {
            self.check_leader_contact().await?;
            let until = Instant::now() + RETRY_DELAY;
            while !self.is_outdated() && Instant::now() < until {
                sleep(STATE_POLL).await;
            }
            return Ok(true);
        }
        if *was_read && failures.is_empty() {
            return Ok(false);
        }
        // Catch up with the leader: other nodes may already know that the log is sealed, and have removed
        // their files.
        let _maybe_behind = timeout(FAILOVER_TIMEOUT, self.storage.parts.replica.current()).await;
        let had_no_log = self.mode == Mode::Follow && self.connected_at.is_some() && failures.is_empty();
        match self.is_outdated() {
            false if had_no_log && self.round.holders.log_bytes == 0 => Ok(false),
            false => Err(self.not_found_error()),
            true => Ok(true),
        }
    }

    /// Fails if the log has long been silent and the leader is unreachable. A partitioned node would
    /// otherwise follow its own replica forever, without learning that the attempt has ended.
    async fn check_leader_contact(&self) -> io::Result<()> {
        if self.heard_at.elapsed() < NO_HOLDER_TIMEOUT {
            return Ok(());
        }
        self.storage.parts.replica.current().await.map_err(|error| {
            let context = format!("cannot tell whether attempt {} still runs", self.attempt);
            io::Error::other(with_context(context, error))
        })
    }

    async fn next(&mut self, open: &mut Option<OpenHolder>) -> io::Result<Option<Bytes>> {
        while let Some(present) = open {
            match self.next_from(present).await {
                Ok(Some(frames)) => return Ok(Some(frames)),
                Ok(None) => {}
                // Retry the same holder, because the connection also breaks when the client pauses for a long
                // time.
                Err(_) if present.progressed => self.round.turns.push_front(present.turn),
                Err(error) => self.failed(present.turn.holder, &error),
            }
            self.connected_at = Some(Instant::now());
            if present.follows || present.progressed {
                self.heard_at = Instant::now();
            }
            *open = self.open().await?;
        }
        Ok(None)
    }

    /// Returns the holder's next frames, or None when it is time to move on to another holder.
    async fn next_from(&mut self, open: &mut OpenHolder) -> io::Result<Option<Bytes>> {
        loop {
            match timeout(if open.follows { RETRY_DELAY } else { open.turn.limit }, open.pieces.next()).await
            {
                Ok(Some(piece)) => {
                    let frames = self.cursor.push(&piece?)?;
                    if frames.is_empty() {
                        continue;
                    }
                    open.progressed = true;
                    return Ok(Some(frames.into()));
                }
                Ok(None) => self.ended(open.turn.holder)?,
                Err(_) if !open.follows => self.postpone(open.turn.holder),
                Err(_) if self.is_outdated() => self.begin_round(),
                Err(_) => continue,
            }
            return Ok(None);
        }
    }

    /// Handles the end of a holder's stream. Ends the round, unless the log is known to be longer than what
    /// was read.
    fn ended(&mut self, holder: Holder) -> io::Result<()> {
        self.cursor.finish()?;
        self.round.was_read = true;
        let rest = self.cursor.rest();
        if matches!(holder, Holder::Sealed(_)) || rest.has_gaps() || rest.from >= self.round.holders.log_bytes
        {
            self.round.turns.clear();
            self.round.failures.clear();
        }
        Ok(())
    }

    fn postpone(&mut self, holder: Holder) {
        self.round.turns.push_back(HolderTurn { holder, limit: Duration::MAX });
    }

    fn failed(&mut self, holder: Holder, error: &io::Error) {
        let failure = match holder {
            _ if error.kind() == ErrorKind::NotFound => return,
            Holder::Sealed(_) => error.to_string(),
            Holder::First(node) | Holder::Other(node) => {
                format!("{}: {error}", self.storage.name(CopyLocation::Node(node)))
            }
        };
        if !self.round.failures.iter().any(|known| known.contains(&failure)) {
            self.round.failures.push(failure);
        }
    }

    fn not_found_error(&self) -> io::Error {
        let attempt = self.attempt;
        let why = self.round.failures.join("; ");
        let gone = |why: String| io::Error::new(ErrorKind::NotFound, why);
        let state = self.storage.parts.replica.state();
        match self.old_log(&state).map_or(state.deleted_logs.get(&attempt).copied(), |log| log.removal) {
            Some(LogRemoval::Deleted) => {
                gone(format!("a maintainer has deleted the log of attempt {attempt}"))
            }
            Some(LogRemoval::Expired) => gone(format!("the log of attempt {attempt} has expired")),
            None if why.is_empty() && self.storage.parts.bucket.get().is_some() => gone(format!(
                "neither the bucket nor a node has the log of attempt {attempt}; see `troupe health`"
            )),
            None if why.is_empty() => gone(format!("no node has a log of attempt {attempt}")),
            None => io::Error::other(format!("cannot read the log of attempt {attempt}: {why}")),
        }
    }
}
