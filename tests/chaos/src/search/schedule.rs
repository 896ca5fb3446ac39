//! The faults of one run of a scenario, and the text that replays them.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context as _, Error, Result, bail};

/// The name of all messages that a server sends unasked.
pub(super) const NOTIFICATION: &str = "notification";

/// A request or a notification. It has the same name in each run, whatever other clients do meanwhile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) client: usize,
    /// The script, the command, or [`NOTIFICATION`].
    pub(super) name: String,
    /// Its number among the client's messages of this name, from 1.
    pub(super) number: usize,
}

/// What the proxy does with a message. The number is the step before which it does so.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// It is lost with its connection.
    Lost(usize),
    /// It is delivered. Until then the rest of its connection waits, and so do the client's new connections.
    Late(usize),
    /// It is delivered, although the client's connection was reset at once.
    LateAfterReset(usize),
    /// The server gets it at once. Its reply is lost with the connection.
    ReplyLost(usize),
    /// The server gets it at once. Its reply is delivered.
    ReplyLate(usize),
}

/// One thing that goes wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Fault {
    Message(Message, Fate),
    /// Short leases end before this step.
    LeasesEnd(usize),
}

/// All single faults of a scenario with this many steps. `messages` are those of a run without faults, each with its step.
///
/// After the last step, the clients drop what they have. That counts as one more step.
pub(super) fn single_faults(messages: &[(Message, usize)], steps: usize) -> Vec<Fault> {
    let mut faults: Vec<_> = (1..steps).map(Fault::LeasesEnd).collect();
    for (message, step) in messages {
        let mut fates = vec![Fate::Lost(*step)];
        fates.extend((step + 1..=steps).map(Fate::Late));
        if message.name != NOTIFICATION {
            fates.extend((step + 1..=steps + 1).map(Fate::LateAfterReset));
            fates.extend((*step..=steps).map(Fate::ReplyLost));
            fates.extend((step + 1..=steps).map(Fate::ReplyLate));
        }
        faults.extend(fates.into_iter().map(|fate| Fault::Message(message.clone(), fate)));
    }
    faults
}

/// Two of the faults. If both meet one message, the second meets its repetition.
pub(super) fn pair(faults: &[Fault], random: &mut fastrand::Rng) -> Option<Vec<Fault>> {
    let (first, mut second) = (random.choice(faults)?.clone(), random.choice(faults)?.clone());
    if let (Fault::Message(one, _), Fault::Message(other, _)) = (&first, &mut second) {
        other.number += usize::from(one == other);
    }
    Some(vec![first, second])
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.client, self.name, self.number)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LeasesEnd(step) => write!(f, "leases-end@{step}"),
            Self::Message(message, Fate::Lost(step)) => write!(f, "{message}:lost@{step}"),
            Self::Message(message, Fate::Late(step)) => write!(f, "{message}:late@{step}"),
            Self::Message(message, Fate::LateAfterReset(step)) => write!(f, "{message}:late-after-reset@{step}"),
            Self::Message(message, Fate::ReplyLost(step)) => write!(f, "{message}:reply-lost@{step}"),
            Self::Message(message, Fate::ReplyLate(step)) => write!(f, "{message}:reply-late@{step}"),
        }
    }
}

impl FromStr for Fault {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        const FORM: &str = "write a fault as CLIENT:MESSAGE:NUMBER:FATE@STEP or leases-end@STEP";
        let (what, step) = text.split_once('@').context(FORM)?;
        let step = step.parse().context(FORM)?;
        let (client, name, number, fate) = match what.split(':').collect::<Vec<_>>()[..] {
            ["leases-end"] => return Ok(Self::LeasesEnd(step)),
            [client, name, number, fate] => (client.parse().context(FORM)?, name.to_owned(), number.parse().context(FORM)?, fate),
            _ => bail!(FORM),
        };
        let fate = match fate {
            "lost" => Fate::Lost,
            "late" => Fate::Late,
            "late-after-reset" => Fate::LateAfterReset,
            "reply-lost" => Fate::ReplyLost,
            "reply-late" => Fate::ReplyLate,
            _ => bail!("{fate} is no fate: write lost, late, late-after-reset, reply-lost or reply-late"),
        };
        Ok(Self::Message(Message { client, name, number }, fate(step)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_is_replayed_by_its_text() {
        let faults = single_faults(&[(Message { client: 1, name: "renew".into(), number: 2 }, 1)], 3);
        assert_eq!(faults.len(), 2 + 1 + 2 + 3 + 3 + 2);
        for fault in faults {
            assert_eq!(fault.to_string().parse().ok(), Some(fault));
        }
        for text in ["", "leases-end", "1:renew:2:gone@1", "renew:late@1"] {
            assert!(text.parse::<Fault>().is_err(), "{text}");
        }
    }
}
