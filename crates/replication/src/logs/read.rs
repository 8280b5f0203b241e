//! Reads the log of any attempt. If one holder fails, the next continues at the same frame.
//!
//! A round asks the holders in order until one has given all that it can. A follower repeats rounds, and its
//! last one begins after the end of the attempt.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::time::Duration;

use bytes::Bytes;
use domain::{AttemptId, CopyLocation};
use futures::{StreamExt, TryStreamExt, stream};
use storage::blobs::ByteStream;
use storage::logs::{Cursor, FrameRef, Outline, OutlineBuilder, SealedReader, Selection};
use tokio::time::{Instant, sleep, timeout};

use super::holders::{Holder, Holders};
use super::serve::{LogRequest, Mode, encoded_offset, single_chunk};
use crate::ClusterStorage;
use crate::read::yielding;

/// A node that does not answer within this time is retried after the others.
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(1);
/// Pause between two rounds of a follower, unless the holders change.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// During that pause, the state is checked this often.
const STATE_POLL: Duration = Duration::from_millis(10);
/// A follower fails after this long without any holder, because another node may reach them.
const NO_HOLDER_TIMEOUT: Duration = Duration::from_secs(15);

impl ClusterStorage {
    /// [`ClusterStorage::select_log`] for everything from an offset of the output.
    pub async fn log(&self, attempt: AttemptId, from: u64, follow: bool) -> io::Result<ByteStream> {
        self.select_log(attempt, Selection::from_offset(from), follow).await
    }

    /// The selected frames of a log: those so far, or with `follow` all until the attempt ends. Each piece is
    /// whole frames. The error has the kind `NotFound` if no node has the log.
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
        Ok(yielding(pieces))
    }

    /// The offset of the last `lines` lines of a selection.
    pub async fn log_tail(&self, attempt: AttemptId, selection: Selection, lines: u64) -> io::Result<u64> {
        let decode = |answer: &[u8]| {
            answer
                .try_into()
                .map(u64::from_le_bytes)
                .map_err(|_| io::Error::other("its answer is not an offset"))
        };
        self.first_answer(LogRequest { attempt, selection, mode: Mode::Tail(lines) }, decode).await
    }

    /// The outline of a log so far. The error has the kind `NotFound` if no node has the log.
    pub async fn log_outline(&self, attempt: AttemptId) -> io::Result<Outline> {
        if self.parts.replica.state().replicates_blobs() {
            let request = LogRequest { attempt, selection: Selection::default(), mode: Mode::Outline };
            return self.first_answer(request, Outline::decode).await;
        }
        // Nodes of the first release serve only frames.
        let (mut pieces, mut outliner) = (self.log(attempt, 0, false).await?, OutlineBuilder::default());
        while let Some(piece) = pieces.try_next().await? {
            FrameRef::all(&piece).for_each(|frame| outliner.push(&frame));
        }
        Ok(outliner.outline())
    }

    async fn first_answer<T>(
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
struct HolderAttempt {
    holder: Holder,
    /// How long the holder may be silent. The link has its own limit.
    limit: Duration,
}

struct OpenHolder {
    turn: HolderAttempt,
    pieces: ByteStream,
    /// Whether the holder waits for new frames, so that no timeout applies.
    follows: bool,
    progressed: bool,
}

#[derive(Default)]
struct Round {
    holders: Holders,
    turns: VecDeque<HolderAttempt>,
    /// What went wrong at holders that may have the log.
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
    /// When a holder was last connected. None before the first.
    connected_at: Option<Instant>,
    /// When the log was last followed, or had new frames.
    heard_at: Instant,
}

impl LogReader {
    fn new(storage: &ClusterStorage, LogRequest { attempt, selection, mode }: LogRequest) -> Self {
        let (storage, cursor) = (storage.clone(), Cursor::new(selection));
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
        Holders::from_state(&self.storage.parts.replica.state(), self.attempt, self.storage.parts.node)
    }

    fn is_outdated(&self) -> bool {
        self.holders() != self.round.holders
    }

    fn follows(&self) -> bool {
        self.mode == Mode::Follow && self.round.holders.is_running
    }

    fn begin_round(&mut self) {
        let (holders, local_place) = (self.holders(), self.storage.parts.node);
        let turn = |&holder| match holder {
            Holder::First(node) | Holder::Other(node) if node != local_place && holders.order.len() > 1 => {
                HolderAttempt { holder, limit: FAILOVER_TIMEOUT }
            }
            _ => HolderAttempt { holder, limit: Duration::MAX },
        };
        self.round = Round { turns: holders.order.iter().map(turn).collect(), holders, ..Round::default() };
    }

    /// Connects to the next holder. None at the end of the log.
    async fn open(&mut self) -> io::Result<Option<OpenHolder>> {
        loop {
            while let Some(turn) = self.round.turns.pop_front() {
                // A copy is not followed: it may stop growing while the log goes on.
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
            self.check_contact().await?;
            let until = Instant::now() + RETRY_DELAY;
            while !self.is_outdated() && Instant::now() < until {
                sleep(STATE_POLL).await;
            }
            return Ok(true);
        }
        if *was_read && failures.is_empty() {
            return Ok(false);
        }
        // Others may know already that the log is sealed, and have removed their files.
        let _maybe_behind = timeout(FAILOVER_TIMEOUT, self.storage.parts.replica.current()).await;
        let had_no_log = self.mode == Mode::Follow && self.connected_at.is_some() && failures.is_empty();
        match self.is_outdated() {
            false if had_no_log && self.round.holders.log_bytes == 0 => Ok(false),
            false => Err(self.not_found_error()),
            true => Ok(true),
        }
    }

    /// A node that is cut off can read its own copy forever, but never learns of the attempt's end.
    async fn check_contact(&self) -> io::Result<()> {
        if self.heard_at.elapsed() < NO_HOLDER_TIMEOUT {
            return Ok(());
        }
        self.storage.parts.replica.current().await.map_err(|error| {
            io::Error::other(format!("cannot tell whether attempt {} still runs: {error}", self.attempt))
        })
    }

    async fn next(&mut self, open: &mut Option<OpenHolder>) -> io::Result<Option<Bytes>> {
        while let Some(present) = open {
            match self.next_from(present).await {
                Ok(Some(frames)) => return Ok(Some(frames)),
                Ok(None) => {}
                // The link also breaks if the reader pauses for long.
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

    /// None when this holder's turn is over.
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

    /// Ends the round, unless the log is known to be longer than this holder's file.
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
        self.round.turns.push_back(HolderAttempt { holder, limit: Duration::MAX });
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
        let (attempt, why) = (self.attempt, self.round.failures.join("; "));
        match why.is_empty() {
            true => io::Error::new(ErrorKind::NotFound, format!("no node has a log of attempt {attempt}")),
            false => io::Error::other(format!("cannot read the log of attempt {attempt}: {why}")),
        }
    }
}
