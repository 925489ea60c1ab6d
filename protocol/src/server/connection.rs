//! One connection: reads requests, lets the service answer them, writes the replies in order. One task, and no timer of its own.

use std::future::{Future, poll_fn};
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::BufMut;
use futures_util::FutureExt;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::sync::oneshot;

use super::budget::{Buffers, FREE_BYTES};
use super::bypass::Passage;
use super::contention::CONTENDED_STALL_MS;
use super::handshake::{Established, Probation};
use super::pace::Pace;
use super::pipeline::{Limits, Order, Pipeline};
use super::reply;
use super::request::{Cut, Head, Input, Request};
use super::service::{Call, Hurry, Reply, Service};
use super::shared::Shared;
use super::throttle::Allowance;
use super::watch::{NEVER, Watch};
use crate::client::FrameStream;
use crate::pieces::Pieces;
use crate::tls::Stream;
use crate::wire::{Foreign, Protocol};

/// While so many bytes of replies wait to be written, no further call begins.
const OUTPUT_HIGH: usize = 1 << 20;
/// How long a refused peer may take to read why, in milliseconds.
const LINGER_REFUSED_MS: u64 = 3000;
/// How long a peer that still sends when the server stops may take to read its last replies, in milliseconds.
const LINGER_STOPPED_MS: u64 = 1000;
/// How much of what such a peer goes on sending is read away, in bytes.
const LINGER_BYTES: usize = 64 << 20;
/// Room for each of these reads, in bytes.
const LINGER_READ_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct Connection {
    shared: Arc<Shared>,
    watch: Arc<Watch>,
    socket: Stream,
    service: Arc<dyn Service>,
    probation: Probation,
    peer: SocketAddr,
    input: Input,
    /// A request that may not begin yet.
    parked: Option<Request>,
    pipeline: Pipeline,
    output: Pieces,
    buffers: Buffers,
    allowance: Allowance,
    phase: Phase,
    /// Who gets the socket once the last reply is written.
    upgrade: Option<oneshot::Sender<FrameStream>>,
    /// The peer sends nothing more.
    peer_ended: bool,
    /// The peer has forwarded a call.
    is_broker: bool,
    /// The request, or on a new connection the first byte, that is awaited.
    arriving: Option<Pace>,
    /// Replies that wait for the peer to read them.
    leaving: Option<Pace>,
    /// Since when there is nothing to do, in milliseconds.
    quiet_since: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Serving,
    /// No further request is taken. `refused`: the peer shall have time to read the last reply.
    Finishing {
        refused: bool,
    },
    /// Everything is written. Were the socket closed with bytes unread, the peer would lose the last reply.
    Lingering {
        until: u64,
        left: usize,
    },
}

/// Why a connection ends.
#[derive(Debug)]
pub(super) enum End {
    /// The peer left.
    Left,
    Failed(io::Error),
    Foreign(Foreign),
    /// It was told why, if it could be.
    Refused,
    OverBudget,
    Idle,
    Late(&'static str),
    Stopped,
    Upgraded,
}

impl Connection {
    pub(super) fn new(shared: Arc<Shared>, watch: Arc<Watch>, established: Established, peer: SocketAddr) -> Self {
        let Established { stream: socket, service, probation } = established;
        let now = shared.clock.now();
        let limits = Limits { calls: shared.options.pipeline, bytes: shared.options.max_request_bytes };
        Self {
            input: Input::new(shared.options.max_request_bytes),
            pipeline: Pipeline::new(limits),
            buffers: Buffers::new(&shared.budget),
            allowance: Allowance::new(shared.throttle.clone()),
            shared,
            watch,
            socket,
            service,
            probation,
            peer,
            parked: None,
            output: Pieces::default(),
            phase: Phase::Serving,
            upgrade: None,
            peer_ended: false,
            is_broker: false,
            arriving: Some(Pace::begin(now)),
            leaving: None,
            quiet_since: now,
        }
    }

    /// Serves until the connection ends, and logs how, if anybody should know.
    /// Returns the stream that it has become, if any, and who gets it.
    pub(super) async fn serve(mut self) -> Option<(FrameStream, oneshot::Sender<FrameStream>)> {
        let end = poll_fn(|cx| self.poll(cx)).await;
        self.report(&end);
        let to = self.upgrade.take().filter(|_| matches!(end, End::Upgraded))?;
        Some((FrameStream::new(self.socket, self.peer.to_string()), to))
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<End> {
        self.watch.register(cx.waker());
        let now = self.shared.clock.now();
        if self.phase == Phase::Serving && (self.shared.is_stopping() || self.watch.is_closed()) {
            self.phase = Phase::Finishing { refused: false };
        }
        match self.advance(cx, now).and_then(|()| self.await_until(now)) {
            Ok(()) => Poll::Pending,
            Err(end) => Poll::Ready(end),
        }
    }

    /// Does everything that can be done now.
    fn advance(&mut self, cx: &mut Context<'_>, now: u64) -> Result<(), End> {
        let mut first = true;
        loop {
            let read = self.takes_input() && self.read(cx, now)?;
            let begun = self.begin_calls(now)?;
            // Who waits for something to happen must hold up nobody, and must not outlive its peer.
            let needed = self.parked.is_some() || self.peer_ended || self.phase != Phase::Serving;
            if (needed && self.pipeline.hurry_all()) || first || begun {
                self.pipeline.poll(cx);
            }
            first = false;
            let collected = self.collect(cx, now)?;
            let written = self.write(cx, now)?;
            let unthrottled = self.update_allowance();
            if !(read || begun || collected || written || unthrottled) {
                break;
            }
        }
        if self.is_drained() {
            self.finish(cx, now)?;
        }
        Ok(())
    }

    /// Whether every call is answered and every reply has reached the socket.
    fn is_drained(&self) -> bool {
        self.pipeline.is_empty() && self.output.is_empty() && self.leaving.is_none()
    }

    /// An unauthenticated peer gets one call at a time, so that its replies never use the memory that all connections share.
    fn takes_calls(&self) -> bool {
        let has_room = if self.watch.is_authenticated() { self.output.len() < OUTPUT_HIGH } else { self.is_drained() };
        has_room && self.phase == Phase::Serving && self.upgrade.is_none() && !self.watch.is_closed()
    }

    /// How many more bytes may be buffered before authentication. `None` after it.
    fn unauthenticated_room(&self) -> Option<usize> {
        (!self.watch.is_authenticated()).then(|| self.probation.max_bytes.saturating_sub(self.input.buffer.len()))
    }

    fn takes_input(&self) -> bool {
        self.takes_calls() && !self.peer_ended && self.parked.is_none() && self.unauthenticated_room() != Some(0)
    }

    /// Tells the throttle what this connection holds. Returns true if reading may be possible again.
    fn update_allowance(&mut self) -> bool {
        if !self.takes_input() {
            self.allowance.stop_waiting();
        }
        let parked = self.parked.as_ref().map_or(0, |request| request.args.len());
        let has_moved = self.watch.client().is_some_and(|client| self.allowance.set_client(client));
        self.allowance.update(self.input.buffer.len(), self.pipeline.bytes() + parked) || has_moved
    }

    /// How many bytes the throttle lets this connection read.
    fn poll_room(&mut self, cx: &mut Context<'_>) -> Poll<usize> {
        if let Some(room) = self.unauthenticated_room() {
            return Poll::Ready(room);
        }
        // Brokers whose memory is full of puts for each other would deadlock if forwarded calls had to wait.
        if self.is_broker {
            return Poll::Ready(usize::MAX);
        }
        if self.allowance.passage.as_ref().is_some_and(Passage::is_granted) {
            return Poll::Ready(self.input.room());
        }
        let room = self.allowance.poll_room(cx);
        if room.is_ready() {
            return room;
        }
        if self.input.head().is_some_and(|head| head.is_forwarded()) {
            self.allowance.stop_waiting();
            return Poll::Ready(usize::MAX);
        }
        let Some(queue) = self.input.queue() else { return Poll::Pending };
        self.allowance.poll_bypass(cx, queue).map(|()| self.input.room())
    }

    /// Reads once; true if something came.
    fn read(&mut self, cx: &mut Context<'_>, now: u64) -> Result<bool, End> {
        // Memory is taken only when there is something to put into it: an idle connection has no buffer.
        if self.socket.poll_read_ready(cx)?.is_pending() {
            self.allowance.stop_waiting();
            self.input.release();
            return Ok(false);
        }
        if self.allowance.was_held_back() {
            // The delay is not the peer's fault. The deadlines of the connections ahead of it ensure progress.
            self.arriving = Some(Pace::begin(now));
        }
        let Poll::Ready(room) = self.poll_room(cx) else { return Ok(false) };
        self.input.buffer.reserve(self.input.room());
        let Poll::Ready(read) = pin!(self.socket.read_buf(&mut (&mut self.input.buffer).limit(room))).poll(cx) else {
            self.input.release();
            return Ok(false);
        };
        let read = read?;
        if read == 0 {
            self.peer_ended = true;
            return Ok(false);
        }
        self.shared.counters.read(read);
        let pace = self.arriving.get_or_insert(Pace::begin(now));
        pace.advance(now, read);
        self.allowance.note_arrival_time(pace.duration());
        if !self.buffers.hold(self.input.buffer.len() + self.output.len()) {
            self.shared.log_over_budget(self.peer);
            let limit = self.shared.budget.capacity();
            let why =
                format!("too many bytes of unfinished requests and unread replies on all connections, the limit is {limit}");
            self.refuse(self.input.head(), Reply::Failed(why));
        }
        Ok(true)
    }

    /// Begins the calls that have arrived and may begin; true if there was one.
    fn begin_calls(&mut self, now: u64) -> Result<bool, End> {
        let mut begun = false;
        while self.takes_calls() {
            let request = match self.parked.take() {
                Some(parked) => parked,
                None => match self.input.cut() {
                    Cut::Request(request) => request,
                    Cut::NeedMore if self.unauthenticated_room() == Some(0) => {
                        let protocol = self.input.dialect().map_or(Protocol::Binary, |dialect| dialect.protocol);
                        self.shared.counters.protocol_error();
                        self.shared.log_protocol_error(self.peer, "too large for an unauthenticated connection");
                        self.refuse(self.input.head(), self.probation.too_large(protocol, self.socket.is_tls()));
                        break;
                    }
                    Cut::NeedMore => break,
                    Cut::Foreign(foreign) => return Err(End::Foreign(foreign)),
                    Cut::Refused { head, reason } => {
                        self.shared.counters.protocol_error();
                        self.shared.log_protocol_error(self.peer, &reason);
                        self.refuse(head, Reply::BadArguments(reason));
                        break;
                    }
                },
            };
            self.arriving = None;
            self.allowance.request_complete();
            if let Some(passage) = &mut self.allowance.passage {
                passage.arrived(request.args.len());
                self.shared.throttle.for_requests.note_bypass(now);
            }
            self.is_broker |= request.head.is_forwarded();
            let order = match &request.head.method {
                method if !self.service.overlaps(method) => {
                    if self.service.only_reads(method) {
                        Order::Reading
                    } else {
                        Order::Exclusive
                    }
                }
                method if self.watch.reorders() && !self.service.waits(method) => Order::None,
                _ => Order::Overlapping,
            };
            if !self.pipeline.may_begin(order, request.args.len()) {
                self.parked = Some(request);
                break;
            }
            self.begin(request, order);
            begun = true;
        }
        self.note_arrival(now);
        Ok(begun)
    }

    /// A request is awaited from its first byte on, the first one from the connection's beginning; none while no input is taken.
    fn note_arrival(&mut self, now: u64) {
        let is_new = self.input.dialect().is_none();
        if !self.takes_input() {
            self.arriving = None;
        } else if !self.input.buffer.is_empty() {
            self.arriving.get_or_insert(Pace::begin(now));
        } else if !is_new {
            self.arriving = None;
        }
    }

    fn begin(&mut self, request: Request, order: Order) {
        let Some(dialect) = self.input.dialect() else { return };
        self.shared.counters.request();
        let Request { head, args } = request;
        let bytes = args.len();
        let hurry = if self.service.waits(&head.method) { Hurry::new() } else { Hurry::default() };
        let call = Call { method: head.method.clone(), protocol: dialect.protocol, args, peer: self.peer, hurry: hurry.clone() };
        let reply = match self.allowance.passage.take() {
            // A long poll must not keep its queue's turn.
            Some(Passage::Granted(pass)) if !self.service.waits(&head.method) => {
                pass.begin();
                let reply = if pass.is_overdue() { self.service.call_overdue(call) } else { self.service.call(call) };
                reply.inspect(move |_| drop(pass)).boxed()
            }
            _ => self.service.call(call),
        };
        self.pipeline.begin(head, order, bytes, hurry, reply);
    }

    /// Takes no further request; the reply goes out behind those of the calls under way.
    fn refuse(&mut self, head: Option<Head>, reply: Reply) {
        if let Some(head) = head {
            self.pipeline.answer(head, reply);
        }
        self.phase = Phase::Finishing { refused: true };
        self.input.discard();
        self.allowance.passage = None;
        self.buffers.hold(self.output.len());
    }

    /// Appends ready replies to the output; true if a call has finished.
    fn collect(&mut self, cx: &mut Context<'_>, now: u64) -> Result<bool, End> {
        let mut any = false;
        while let Some((head, reply)) = self.pipeline.pop(cx) {
            any = true;
            self.quiet_since = now;
            if let Some(dialect) = self.input.dialect().filter(|_| !head.oneway) {
                reply::encode(&mut self.output, dialect, &head, reply);
            }
        }
        if any && self.upgrade.is_none() {
            self.upgrade = self.watch.take_upgrade();
        }
        if self.buffers.hold(self.input.buffer.len() + self.output.len()) { Ok(any) } else { Err(End::OverBudget) }
    }

    /// Writes while the socket takes something; true if it did.
    fn write(&mut self, cx: &mut Context<'_>, now: u64) -> Result<bool, End> {
        let mut any = false;
        while !self.output.is_empty() {
            let leaving = self.leaving.get_or_insert(Pace::begin(now));
            let Poll::Ready(written) = self.output.poll_write(Pin::new(&mut self.socket), cx)? else { return Ok(any) };
            self.shared.counters.written(written);
            leaving.advance(now, written);
            any = true;
        }
        if self.leaving.is_some() && Pin::new(&mut self.socket).poll_flush(cx)?.is_ready() {
            self.leaving = None;
            any = true;
            self.quiet_since = now;
        }
        Ok(any)
    }

    /// No call is under way and no reply waits.
    fn finish(&mut self, cx: &mut Context<'_>, now: u64) -> Result<(), End> {
        match self.phase {
            Phase::Serving if self.peer_ended => Err(End::Left),
            Phase::Serving if self.upgrade.is_some() => Err(End::Upgraded),
            Phase::Serving => Ok(()),
            Phase::Finishing { refused } => {
                if !refused && !self.socket.has_unread(cx) {
                    return Err(End::Stopped);
                }
                // Pending only if the peer does not read, and then the linger deadline closes the socket.
                let _ = Pin::new(&mut self.socket).poll_shutdown(cx)?;
                let linger = if refused { LINGER_REFUSED_MS } else { LINGER_STOPPED_MS };
                self.phase = Phase::Lingering { until: now + linger, left: LINGER_BYTES };
                self.linger(cx)
            }
            Phase::Lingering { .. } => self.linger(cx),
        }
    }

    /// Reads away what the peer still sends, until it closes.
    fn linger(&mut self, cx: &mut Context<'_>) -> Result<(), End> {
        while let Phase::Lingering { left, .. } = &mut self.phase {
            self.input.buffer.clear();
            self.input.buffer.reserve(LINGER_READ_BYTES);
            let Poll::Ready(read) = pin!(self.socket.read_buf(&mut self.input.buffer)).poll(cx) else { break };
            let read = read?;
            self.shared.counters.read(read);
            *left = left.saturating_sub(read);
            if read == 0 || *left == 0 {
                return Err(End::Refused);
            }
        }
        Ok(())
    }

    /// Stamps the time at which the sweep has to wake this task; ends if that has passed.
    fn await_until(&self, now: u64) -> Result<(), End> {
        let (deadline, end) = self.deadline();
        if deadline <= now {
            return Err(end);
        }
        self.watch.stamp(deadline.min(self.check_contention(now)?));
        Ok(())
    }

    /// Ends a stalled transfer whose memory others are waiting for. Returns when to check again.
    fn check_contention(&self, now: u64) -> Result<u64, End> {
        let throttle = &self.shared.throttle;
        let awaits_peer = self.pipeline.is_empty() && !self.allowance.is_waiting();
        let leaving = self.leaving.filter(|_| self.output.len() > FREE_BYTES);
        let arriving = self.arriving.filter(|_| awaits_peer && self.input.buffer.len() >= FREE_BYTES);
        let (pace, waiters, why) = match (leaving, arriving) {
            _ if self.is_broker => return Ok(NEVER),
            (Some(pace), _) => (pace, &throttle.for_replies, "it does not read its replies, and others need the memory"),
            (_, Some(pace)) => (pace, &throttle.for_requests, "its request has stalled, and others need the memory"),
            (None, None) => return Ok(NEVER),
        };
        let due = pace.last_step() + CONTENDED_STALL_MS;
        if due <= now && waiters.any_since(pace.last_step()) { Err(End::Late(why)) } else { Ok(due) }
    }

    fn deadline(&self) -> (u64, End) {
        if let Phase::Lingering { until, .. } = self.phase {
            return (until, End::Refused);
        }
        let leaving = self.leaving.map(|pace| (pace.deadline(self.shared.reply_pace), End::Late("it does not read its replies")));
        let arriving = self.arriving.map(|pace| {
            let silent = self.input.buffer.is_empty();
            let end = if silent { End::Idle } else { End::Late("its request was not completed in time") };
            (pace.deadline(self.shared.request_pace), end)
        });
        let probation =
            (!self.watch.is_authenticated()).then_some((self.probation.deadline, End::Late("it did not authenticate in time")));
        let first = leaving.into_iter().chain(arriving).chain(probation).min_by_key(|(deadline, _)| *deadline);
        first.unwrap_or_else(|| {
            let idle = super::pace::millis(self.shared.options.idle_timeout);
            if self.pipeline.is_empty() { (self.quiet_since.saturating_add(idle), End::Idle) } else { (NEVER, End::Idle) }
        })
    }

    /// Logs the end where anybody should know of it. Probes come and go, and are nobody's business.
    fn report(&self, end: &End) {
        let (shared, peer) = (&self.shared, self.peer);
        match end {
            End::Foreign(foreign) => {
                shared.counters.foreign();
                shared.log_foreign(peer, foreign);
            }
            End::Late(what) => {
                shared.counters.expired();
                shared.log_late(peer, what);
            }
            End::Idle => {
                shared.counters.expired();
                tracing::debug!(%peer, "idle connection closed");
            }
            End::OverBudget => shared.log_over_budget(peer),
            End::Failed(error) => tracing::debug!(%peer, %error, "connection failed"),
            End::Left | End::Refused | End::Stopped | End::Upgraded => {
                tracing::debug!(%peer, ?end, unread = self.input.buffer.len(), "connection ended");
            }
        }
    }
}

impl From<io::Error> for End {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}
