//! Which replicas of a primary are *in service*: a failover could promote them, so a lock has to reach one. These are pure rules.
//!
//! A replica that is lost must stop no lock. But the primary sees the same when its replica dies and when it is promoted: the
//! connection ends. So a replica that has left is asked itself.
//!
//! | the replica | is in service |
//! | --- | --- |
//! | acknowledges the primary's writes, or has done so and hangs | yes, until the Sentinels or the cluster give it up |
//! | receives or loads a full copy | no |
//! | has left or hangs, and its port is closed; has left and restarted | no |
//! | has left, and is silent or still has the data | yes, until it is given up, or else for a minute |
//! | has left, and cannot be asked from here | for as long as it takes to check the address of the store |
//! | has left, and continues the primary's stream under a new name | it is a *successor*, and the primary grants nothing |

use std::time::Duration;

use tokio::time::Instant;

use super::replication::{Follower, Replication};
use crate::store::address::Endpoint;

/// How long a replica that has left can still count, unless the Sentinels or the cluster say what became of it. The time begins when it is
/// first missed: a process that was idle cannot know that it left earlier.
pub(super) const RECENTLY_LEFT: Duration = Duration::from_mins(1);

/// How long locks wait for a question to a replica or to the Sentinels. After that, these count as silent.
pub(super) const PATIENCE: Duration = Duration::from_millis(500);

/// How old an answer may be that lets a lock do without a replica.
pub(super) const MOST_AGE: Duration = Duration::from_secs(1);

/// The pause between two questions to a replica that has trouble.
pub(super) const REST: Duration = Duration::from_millis(100);

/// How long a replica has for its first acknowledgement. It sends one each second, unless it loads a copy.
const JOINING: Duration = Duration::from_millis(1200);

/// After how long the primary shows that a replica is silent. One that loads a copy gives a sign of life each second.
const SILENCE: Duration = Duration::from_millis(2100);

/// How long a replica that cannot be asked stays in service after it has left.
const LEAVING: Duration = Duration::from_millis(1500);

/// The replicas of one primary.
#[derive(Debug, Default)]
pub(super) struct Roster {
    /// The name of the primary's stream.
    stream: String,
    members: Vec<Member>,
    /// When the Sentinels or the cluster were asked for their list.
    listed_at: Option<Instant>,
}

#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "the properties are independent")]
struct Member {
    address: Endpoint,
    link: Link,
    /// Since when it has this link. One that hung before it left counts from when it began to hang.
    since: Instant,
    /// How much of the stream it is known to have.
    offset: i64,
    /// Whether the primary has ever named it, and whether the Sentinels or the cluster do. They may know it by another address.
    was_attached: bool,
    is_listed: bool,
    /// Whether its address has ever led to a replica of this primary.
    was_reached: bool,
    /// Whether it confirms by `WAIT` although the primary shows no offset for it, as on some managed services.
    hides_offset: bool,
    /// Whether the primary has not heard from it for a while, and whether it has acknowledged more since it was first named.
    hangs: bool,
    has_advanced: bool,
    /// When the question that is under way was asked.
    asked: Option<Instant>,
    answer: Option<Answer>,
}

/// What the primary says about a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Link {
    Absent,
    /// It receives a full copy, or was seen to do so and has acknowledged nothing since.
    Copying,
    /// It is online and has acknowledged nothing, so it may still load its copy.
    Joining,
    Following,
    Hanging,
}

#[derive(Debug, Clone, Copy)]
struct Answer {
    asked: Instant,
    came: Instant,
    shown: Shown,
}

/// What the address of a replica has shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shown {
    Closed,
    Silent,
    /// It refuses this client, or leads to the primary.
    Hidden,
    /// A server that no failover would promote: it has restarted, loads a copy, or follows another primary.
    Unfit,
    /// A replica with this much of the stream.
    Replica(i64),
    Successor,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Standing {
    InService,
    /// In service, but that is judged again in a moment.
    Briefly,
    /// Its answer decides, and is expected soon.
    Unknown,
    Out,
    Successor,
}

/// The replicas that a lock has to reckon with.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Count {
    pub(super) in_service: usize,
    /// Whether no lock can be confirmed, because a replica has taken over or may have.
    pub(super) is_blocked: bool,
    /// Whether the count is about to change by itself.
    pub(super) is_unsettled: bool,
}

impl Shown {
    /// What a server's own report shows about its relation to the primary with this `stream`.
    pub(super) fn of(own: &Replication, stream: &str) -> Self {
        if stream.is_empty() || own.id == stream && own.is_primary {
            Self::Hidden
        } else if own.previous_id == stream {
            Self::Successor
        } else if own.id == stream && own.unlinked_for.is_some_and(|time| time < RECENTLY_LEFT) {
            Self::Replica(own.offset)
        } else {
            Self::Unfit
        }
    }
}

impl Roster {
    pub(super) fn stream(&self) -> &str {
        &self.stream
    }

    /// Records what the primary has said in reply to a question of `asked`.
    pub(super) fn record_statement(&mut self, said: &Replication, asked: Instant) {
        if said.id != self.stream {
            *self = Self { stream: said.id.clone(), ..Self::default() };
        }
        let mut lines: Vec<_> = said.followers.iter().filter(|line| !line.is_tool()).collect();
        // A replica that has connected again can be named twice for a while, and has not left when that ends.
        let is_attached = |address: &Endpoint| said.followers.iter().any(|line| line.address == *address);
        self.members.retain_mut(|member| {
            let line = lines.iter().position(|line| line.address == member.address).map(|at| lines.remove(at));
            member.record_line(line, asked);
            line.is_some() || !is_attached(&member.address) && member.is_remembered(asked)
        });
        for line in lines {
            let mut member = Member::new(line.address.clone(), asked);
            member.record_line(Some(line), asked);
            self.members.push(member);
        }
    }

    /// Records the replicas that the Sentinels or the cluster have not given up, as of a question of `asked`.
    pub(super) fn record_list<'a>(&mut self, listed: &(impl Iterator<Item = &'a Endpoint> + Clone), asked: Instant) {
        self.listed_at = Some(asked);
        for address in listed.clone() {
            if !self.members.iter().any(|member| member.address == *address) {
                self.members.push(Member::new(address.clone(), asked));
            }
        }
        self.members.retain_mut(|member| {
            member.is_listed = listed.clone().any(|address| *address == member.address);
            member.is_listed || member.was_attached
        });
    }

    /// Records how many replicas `WAIT` has counted, just before the last statement.
    pub(super) fn record_wait(&mut self, acks: usize) {
        if acks >= self.members.iter().filter(|member| member.link != Link::Absent).count() {
            for member in self.members.iter_mut().filter(|member| member.link == Link::Joining) {
                (member.hides_offset, member.link) = (true, Link::Following);
            }
        }
    }

    /// The replicas to ask now. With `for_offsets`, locks need their answers, because `WAIT` cannot be used.
    pub(super) fn begin_questions(&mut self, for_offsets: bool, now: Instant) -> Vec<Endpoint> {
        let (is_whole, has_list) = (self.is_whole(), self.listed_at.is_some());
        let is_due = |member: &Member| {
            let is_older = |age| member.answer.is_none_or(|answer| answer.asked < member.since || now >= answer.came + age);
            match member.link {
                Link::Copying => false,
                _ if for_offsets && matches!(member.answer, None | Some(Answer { shown: Shown::Replica(_), .. })) => true,
                Link::Absent if is_whole => false,
                // Only a replica that could be reached before is missed when it is silent.
                Link::Following => {
                    (for_offsets || !has_list && !member.was_reached)
                        && is_older(if member.was_reached { REST } else { RECENTLY_LEFT })
                }
                Link::Absent | Link::Joining | Link::Hanging => {
                    is_older(if member.answer.is_some_and(|answer| answer.shown == Shown::Hidden) { MOST_AGE } else { REST })
                }
            }
        };
        let due = self.members.iter_mut().filter(|member| member.asked.is_none() && is_due(member));
        due.map(|member| {
            member.asked = Some(now);
            member.address.clone()
        })
        .collect()
    }

    /// Records the answer to a question of `asked`. It counts for one replica, however many announce the address.
    pub(super) fn record_answer(&mut self, address: &Endpoint, shown: Shown, asked: Instant, came: Instant) {
        let mut shown = shown;
        for member in self.members.iter_mut().filter(|member| member.address == *address && member.asked == Some(asked)) {
            (member.asked, member.answer) = (None, Some(Answer { asked, came, shown }));
            if let Shown::Replica(offset) = shown {
                (member.was_reached, member.offset, shown) = (true, member.offset.max(offset), Shown::Hidden);
            }
        }
    }

    /// Whether the address is that of one of the replicas.
    pub(super) fn has(&self, address: &Endpoint) -> bool {
        self.members.iter().any(|member| member.address == *address)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether all replicas follow the primary.
    pub(super) fn is_whole(&self) -> bool {
        let attached = || self.members.iter().filter(|member| member.was_attached);
        attached().all(|member| member.link == Link::Following)
            && attached().count() >= self.members.iter().filter(|member| member.is_listed).count()
    }

    /// Unless the primary `can_wait`, a replica that cannot be asked is of no use.
    pub(super) fn count(&self, can_wait: bool, now: Instant) -> Count {
        // Nearly every lock finds this state.
        if can_wait && self.members.iter().all(|member| member.link == Link::Following) {
            return Count { in_service: distinct(self.members.iter()), ..Count::default() };
        }
        let standings = self.standings(can_wait, now);
        let has = |wanted: &[Standing]| standings.clone().any(|(_, standing)| wanted.contains(&standing));
        let in_service = standings.clone().filter(|(_, standing)| *standing != Standing::Out);
        Count {
            in_service: distinct(in_service.map(|(member, _)| member)),
            is_blocked: has(&[Standing::Successor, Standing::Unknown]),
            is_unsettled: has(&[Standing::Briefly, Standing::Unknown]),
        }
    }

    /// How many replicas are known to have the stream up to `offset`.
    pub(super) fn holding(&self, offset: i64) -> usize {
        distinct(self.members.iter().filter(|member| member.offset >= offset.max(1)))
    }

    /// Whether a replica may have taken over.
    pub(super) fn doubts_primary(&self, now: Instant) -> bool {
        let doubts = |(member, standing): (&Member, _)| {
            standing == Standing::Successor || standing == Standing::Briefly && member.link == Link::Absent
        };
        self.standings(true, now).any(doubts)
    }

    /// Names the replicas that locks wait for.
    pub(super) fn awaited(&self, can_wait: bool, now: Instant) -> Vec<String> {
        let name = |(member, standing): (&Member, _)| match standing {
            Standing::Out => None,
            Standing::Successor => Some(format!("{}, which has left for a new primary", member.address)),
            _ => Some(member.address.to_string()),
        };
        self.standings(can_wait, now).filter_map(name).collect()
    }

    fn standings(&self, can_wait: bool, now: Instant) -> impl Iterator<Item = (&Member, Standing)> + Clone {
        // If nobody is missing, an address that only the list has is the second one of a replica.
        let is_alias = move |member: &Member| can_wait && !member.was_attached && self.is_whole();
        self.members.iter().filter(move |member| !is_alias(member)).map(move |member| {
            let standing = member.standing(!member.is_listed && self.listed_at >= Some(member.since), now);
            (member, if can_wait { standing } else { member.standing_without_wait(standing, now) })
        })
    }
}

/// How many servers these are at least.
fn distinct<'a>(members: impl Iterator<Item = &'a Member> + Clone) -> usize {
    members.clone().filter(|member| member.was_attached).count().max(members.filter(|member| member.is_listed).count())
}

impl Member {
    fn new(address: Endpoint, since: Instant) -> Self {
        Self {
            address,
            link: Link::Absent,
            since,
            offset: 0,
            was_attached: false,
            is_listed: false,
            was_reached: false,
            hides_offset: false,
            hangs: false,
            has_advanced: false,
            asked: None,
            answer: None,
        }
    }

    fn record_line(&mut self, named: Option<&Follower>, asked: Instant) {
        let is_acknowledging = |named: &Follower| named.acknowledged > 0 || self.hides_offset;
        let link = match named {
            None => Link::Absent,
            Some(named) if !named.is_online => Link::Copying,
            Some(named) if is_acknowledging(named) && named.hangs => Link::Hanging,
            Some(named) if is_acknowledging(named) => Link::Following,
            Some(_) if self.link == Link::Copying => Link::Copying,
            Some(_) => Link::Joining,
        };
        if link != self.link && (self.link, link) != (Link::Hanging, Link::Absent) {
            self.since = asked;
        }
        if link != self.link && !matches!(link, Link::Following | Link::Hanging) {
            self.offset = 0;
        }
        self.link = link;
        self.hangs = named.is_some_and(|named| named.hangs);
        self.has_advanced |= self.was_attached && named.is_some_and(|named| named.acknowledged > self.offset);
        self.was_attached |= named.is_some();
        self.offset = self.offset.max(named.map_or(0, |named| named.acknowledged));
    }

    fn is_remembered(&self, now: Instant) -> bool {
        self.is_listed || now < self.since + RECENTLY_LEFT
    }

    fn standing(&self, is_given_up: bool, now: Instant) -> Standing {
        // To take a silent replica for silent still is always safe.
        let is_current =
            |answer: &Answer| answer.asked >= self.since && (answer.shown == Shown::Silent || now < answer.came + MOST_AGE);
        let shown = self.answer.filter(is_current).map(|answer| answer.shown);
        match (self.link, shown) {
            (Link::Following, _) => Standing::InService,
            (Link::Copying, _) | (Link::Joining, Some(Shown::Unfit)) => Standing::Out,
            // An address that has never led to the replica tells nothing about it.
            (Link::Absent, Some(Shown::Closed | Shown::Unfit)) if self.is_listed || self.was_reached => Standing::Out,
            // The primary never sees the end of a connection that has stalled.
            (Link::Hanging, Some(Shown::Closed)) if self.was_reached => Standing::Out,
            (_, Some(Shown::Successor)) => Standing::Successor,
            (Link::Hanging | Link::Absent, _) if is_given_up => Standing::Out,
            // The primary passes no writes on before the first acknowledgement, so locks need more time.
            (Link::Joining, _) if now < self.since + JOINING => Standing::Briefly,
            (Link::Hanging, _) | (_, Some(Shown::Replica(_))) => Standing::InService,
            // On a new primary, a replica that has stopped has acknowledged nothing either.
            (Link::Joining, None | Some(Shown::Silent)) if self.hangs && !is_given_up => Standing::InService,
            (Link::Joining, None | Some(Shown::Silent)) if now < self.since + SILENCE => Standing::Briefly,
            (Link::Absent, None) if self.may_answer(now) => Standing::Unknown,
            (Link::Absent, None | Some(Shown::Silent)) if self.is_listed || self.was_reached => Standing::InService,
            (Link::Absent, _) if self.was_attached && now < self.since + LEAVING => Standing::Briefly,
            (Link::Absent | Link::Joining, _) => Standing::Out,
        }
    }

    /// The standing if only its own answers can confirm a lock.
    fn standing_without_wait(&self, standing: Standing, now: Instant) -> Standing {
        match (standing, self.answer.map(|answer| answer.shown)) {
            (Standing::Out | Standing::Unknown | Standing::Successor, _) => standing,
            (_, Some(Shown::Hidden)) => Standing::Out,
            (_, None | Some(Shown::Silent)) if self.is_listed => standing,
            _ if self.was_reached => standing,
            // It is hidden only once the primary has heard from it. Until then it may just as well hang.
            (_, None | Some(Shown::Silent)) if self.hangs => standing,
            (_, None | Some(Shown::Silent)) if !self.has_advanced => Standing::Briefly,
            (_, None) if self.may_answer(now) => Standing::Briefly,
            _ => Standing::Out,
        }
    }

    fn may_answer(&self, now: Instant) -> bool {
        self.asked.is_none_or(|asked| now < asked + PATIENCE)
    }
}

#[cfg(test)]
mod tests;
