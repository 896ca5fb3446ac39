//! Parses what Sentinels report about a primary and its replicas.
//!
//! A primary that is about to be replaced does not know it. The promoted replica leaves it first, so its own list of replicas has
//! only those that still follow it. The Sentinels still list all.

use std::collections::{HashMap, HashSet};

use redis::Value;

use crate::store::address::Endpoint;
use crate::store::redis::connection::request_error::{RequestError, reply_error, unexpected_reply};

/// One Sentinel's information about the primary.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PrimaryInfo {
    /// Rises with every failover.
    pub(crate) epoch: u64,
    /// The run id and address of the primary, as this Sentinel last saw them.
    run_id: String,
    endpoint: Endpoint,
    /// Whether this Sentinel is replacing it.
    replacing: bool,
    /// How many Sentinels there are, itself included.
    sentinels: usize,
}

/// One Sentinel's information about the primary and its replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SentinelReport {
    primary: PrimaryInfo,
    replicas: Vec<ReplicaInfo>,
}

/// The role of a server according to the Sentinels.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PrimaryStatus {
    /// The primary, with these replicas.
    Primary(KnownReplicas),
    /// It has the address of the primary, but not all Sentinels know its run id yet. Either it was started a moment ago, and they
    /// look every 10 s, or they are about to agree on it. Until then it may be about to be replaced, like a server that died and
    /// was restarted, and replicas may still follow it.
    Unsettled,
    /// Another server is the primary.
    Replaced,
}

/// The replicas that any Sentinel of the latest epoch knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KnownReplicas {
    pub(crate) in_service: Vec<Endpoint>,
    /// Those that more than half of all Sentinels report as down: a few that are cut off from the others do not decide that.
    pub(crate) given_up: Vec<Endpoint>,
    /// How many of the addresses in service lead to the same server as another one.
    pub(crate) aliases: usize,
}

/// Whether the Sentinels stand behind a server that acts as the primary, at a time when they need not agree yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Backing {
    /// Whether one of them replaces the server, or names another.
    pub(crate) is_contested: bool,
    /// The replicas that they have reached since the last failover, and have not given up.
    pub(crate) replicas: Vec<Endpoint>,
}

/// A replica.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ReplicaInfo {
    endpoint: Endpoint,
    run_id: String,
    /// Whether this Sentinel cannot reach it.
    down: bool,
    /// Whether this Sentinel has chosen it as the next primary.
    promoted: bool,
}

impl PrimaryInfo {
    /// Parses the reply to `SENTINEL MASTER`.
    pub(crate) fn read(primary: &Value) -> Result<Self, RequestError> {
        let fields = fields(primary)?;
        let incomplete = || unexpected_reply("a Sentinel's information on a primary", primary);
        let field = |name: &str| fields.get(name).ok_or_else(incomplete);
        let number = |name: &str| field(name)?.parse().map_err(|_| unexpected_reply("a number", primary));
        Ok(Self {
            epoch: number("config-epoch")?,
            run_id: field("runid")?.clone(),
            endpoint: self::endpoint(&fields).ok_or_else(incomplete)?,
            replacing: has_flag(field("flags")?, &["failover_in_progress"]),
            sentinels: usize::try_from(number("num-other-sentinels")?).unwrap_or(usize::MAX).saturating_add(1),
        })
    }

    /// Whether the server with this run id is the primary and is not being replaced.
    pub(crate) fn names(&self, run_id: &str) -> bool {
        self.run_id == run_id && !self.replacing
    }

    /// Whether the primary is another server than the one with this address, and this run id if that is known: Sentinels may know a
    /// server by another address. While a Sentinel replaces a primary, it names the old one until all replicas follow the new one.
    pub(crate) fn leads_elsewhere(&self, endpoint: &Endpoint, run_id: Option<&str>) -> bool {
        self.endpoint != *endpoint && run_id != Some(&self.run_id) && !self.replacing
    }
}

impl SentinelReport {
    /// Parses the replies to `SENTINEL MASTER` and `SENTINEL REPLICAS`.
    pub(crate) fn read(primary: &Value, replicas: &Value) -> Result<Self, RequestError> {
        let primary = PrimaryInfo::read(primary)?;
        let Value::Array(listed) = replicas else { return Err(unexpected_reply("a list of replicas", replicas)) };
        Ok(Self { primary, replicas: listed.iter().map(ReplicaInfo::read).collect::<Result<_, _>>()? })
    }
}

impl ReplicaInfo {
    fn read(value: &Value) -> Result<Self, RequestError> {
        let fields = fields(value)?;
        let field = |name: &str| fields.get(name).ok_or_else(|| unexpected_reply("a Sentinel's information on a replica", value));
        Ok(Self {
            endpoint: self::endpoint(&fields).ok_or_else(|| unexpected_reply("a Sentinel's information on a replica", value))?,
            run_id: field("runid")?.clone(),
            down: has_flag(field("flags")?, &["s_down", "o_down"]),
            promoted: has_flag(field("flags")?, &["promoted"]),
        })
    }
}

fn has_flag(flags: &str, any: &[&str]) -> bool {
    flags.split(',').any(|flag| any.contains(&flag))
}

fn endpoint(fields: &HashMap<String, String>) -> Option<Endpoint> {
    Some(Endpoint { host: fields.get("ip")?.clone(), port: fields.get("port")?.parse().ok()? })
}

/// Whether these are the reports of more than half of all Sentinels, of which at least `known` exist.
pub(super) fn is_majority(reports: &[SentinelReport], known: usize) -> bool {
    let all = reports.iter().map(|report| report.primary.sentinels).max().unwrap_or_default();
    reports.len() > all.max(known) / 2
}

/// The status of the server with this run id and address, according to these reports.
pub(crate) fn primary_status(reports: &[SentinelReport], run_id: &str, endpoint: &Endpoint) -> PrimaryStatus {
    let latest = reports.iter().map(|report| report.primary.epoch).max();
    let latest: Vec<_> = reports.iter().filter(|report| Some(report.primary.epoch) == latest).collect();
    let primary = || latest.iter().map(|report| &report.primary);
    if latest.is_empty() || primary().any(|primary| primary.run_id != run_id) {
        // The Sentinel that replaces it names the old primary until all replicas follow the new one.
        let settling = latest.is_empty() || primary().any(|primary| !primary.replacing && primary.endpoint == *endpoint);
        return if settling { PrimaryStatus::Unsettled } else { PrimaryStatus::Replaced };
    }
    let mut seen = HashSet::new();
    let all = latest.iter().flat_map(|report| &report.replicas);
    let listed: Vec<_> = all.filter(|known| known.run_id != run_id && seen.insert(&known.endpoint)).collect();
    let (given_up, in_service): (Vec<_>, Vec<_>) = listed.into_iter().partition(|known| is_given_up(&latest, &known.endpoint));
    // A Sentinel that has not reached a replica yet has no run id of it.
    let mut servers = HashSet::new();
    let aliases = in_service.iter().filter(|known| !known.run_id.is_empty() && !servers.insert(&known.run_id)).count();
    let addresses = |known: Vec<&ReplicaInfo>| known.into_iter().map(|known| known.endpoint.clone()).collect();
    PrimaryStatus::Primary(KnownReplicas { in_service: addresses(in_service), given_up: addresses(given_up), aliases })
}

/// Judges the server with this run id and address by the reports of the epoch `latest` or a later one. `None` if there are none.
pub(super) fn backing(reports: &[SentinelReport], latest: u64, run_id: Option<&str>, endpoint: &Endpoint) -> Option<Backing> {
    let latest = reports.iter().map(|report| report.primary.epoch).max().filter(|epoch| *epoch >= latest)?;
    let latest: Vec<_> = reports.iter().filter(|report| report.primary.epoch == latest).collect();
    let is_it = |its_endpoint: &Endpoint, its_id: &str| its_endpoint == endpoint || Some(its_id) == run_id;
    let backs = |SentinelReport { primary, replicas }: &SentinelReport| {
        // The Sentinel that replaces a primary names the old one until all replicas follow the new one.
        let has_promoted_it = replicas.iter().any(|known| known.promoted && is_it(&known.endpoint, &known.run_id));
        if primary.replacing { has_promoted_it } else { is_it(&primary.endpoint, &primary.run_id) }
    };
    let mut servers = HashSet::new();
    let known = latest.iter().filter(|report| !report.primary.replacing).flat_map(|report| &report.replicas);
    let in_service = known.filter(|known| {
        !known.run_id.is_empty() && !is_it(&known.endpoint, &known.run_id) && !is_given_up(&latest, &known.endpoint)
    });
    let replicas = in_service.filter(|known| servers.insert(&known.run_id)).map(|known| known.endpoint.clone()).collect();
    Some(Backing { is_contested: !latest.iter().all(|report| backs(report)), replicas })
}

/// Whether more than half of all Sentinels report a replica as down.
fn is_given_up(reports: &[&SentinelReport], replica: &Endpoint) -> bool {
    let sentinels = reports.iter().map(|report| report.primary.sentinels).max().unwrap_or_default();
    let says = |report: &&&SentinelReport| report.replicas.iter().any(|known| known.down && known.endpoint == *replica);
    reports.iter().filter(says).count() > sentinels / 2
}

/// The fields of a reply, which is a map in RESP3 and a flat list in RESP2.
pub(crate) fn fields(value: &Value) -> Result<HashMap<String, String>, RequestError> {
    let text = |value: &Value| match value {
        Value::BulkString(bytes) => Ok(String::from_utf8_lossy(bytes).into_owned()),
        Value::SimpleString(text) => Ok(text.clone()),
        Value::Int(number) => Ok(number.to_string()),
        other => Err(unexpected_reply("a field", other)),
    };
    match value {
        Value::Map(pairs) => pairs.iter().map(|(name, value)| Ok((text(name)?, text(value)?))).collect(),
        Value::Array(parts) => parts
            .chunks(2)
            .map(|pair| match pair {
                [name, value] => Ok((text(name)?, text(value)?)),
                _ => Err(unexpected_reply("a field with a value", value)),
            })
            .collect(),
        other => Err(reply_error("fields", other)),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]
mod tests {
    use super::*;

    fn endpoint(port: u16) -> Endpoint {
        Endpoint { host: "a".into(), port }
    }

    /// From one of three Sentinels. The run id of the primary is its port.
    fn names(epoch: u64, primary: &str) -> PrimaryInfo {
        PrimaryInfo {
            epoch,
            run_id: primary.into(),
            endpoint: endpoint(primary.parse().unwrap()),
            replacing: false,
            sentinels: 3,
        }
    }

    /// From one of three Sentinels. Replicas are given by port; negative ones are down.
    fn says(epoch: u64, primary: &str, replicas: &[i32]) -> SentinelReport {
        let replica = |port: &i32| ReplicaInfo {
            endpoint: endpoint(port.unsigned_abs().try_into().unwrap()),
            run_id: port.abs().to_string(),
            down: *port < 0,
            promoted: false,
        };
        SentinelReport { primary: names(epoch, primary), replicas: replicas.iter().map(replica).collect() }
    }

    #[test]
    fn replicas_count_unless_most_sentinels_report_them_down() {
        let of = |reports: &[SentinelReport]| match primary_status(reports, "1", &endpoint(1)) {
            PrimaryStatus::Primary(known) => known.in_service.into_iter().map(|it| it.port).collect::<Vec<_>>(),
            other => panic!("{other:?}"),
        };
        assert_eq!(of(&[says(1, "1", &[2, 3]), says(1, "1", &[3])]), [2, 3]);
        assert_eq!(of(&[says(1, "1", &[2, -3])]), [2, 3], "one of three has no say");
        assert_eq!(of(&[says(1, "1", &[2, -3]), says(1, "1", &[2, 3])]), [2, 3]);
        assert_eq!(of(&[says(1, "1", &[2, -3]), says(1, "1", &[2, -3])]), [2]);
        assert_eq!(of(&[says(1, "1", &[1, 2])]), [2], "a primary is no replica of its own");
        assert_eq!(of(&[says(1, "2", &[3]), says(2, "1", &[2])]), [2], "the latest epoch counts");
    }

    #[test]
    fn new_primary_is_backed_as_soon_as_it_is_promoted() {
        let of = |reports: &[SentinelReport], port: u16| {
            let backing = backing(reports, 2, Some(&port.to_string()), &endpoint(port))?;
            Some((backing.is_contested, backing.replicas.iter().map(|replica| replica.port).collect::<Vec<_>>()))
        };
        let (mut leader, mut told) = (says(2, "1", &[2, 3]), says(2, "2", &[1, 3]));
        leader.primary.replacing = true;
        leader.replicas.iter_mut().for_each(|known| known.promoted = known.endpoint.port == 2);
        told.replicas.iter_mut().filter(|known| known.endpoint.port == 1).for_each(|dead| dead.run_id.clear());
        let reports = [leader.clone(), told, says(1, "1", &[2, 3])];
        assert_eq!(of(&reports, 2), Some((false, vec![3])), "the old primary has never been its replica");
        assert_eq!(of(&[leader], 1), Some((true, Vec::new())));
        assert_eq!(of(&[says(1, "1", &[2, 3])], 2), None, "a Sentinel that has missed the failover has no say");
    }

    #[test]
    fn replica_with_two_addresses_is_one_server() {
        let aliases = |run_id: &str| {
            let mut report = says(1, "1", &[2, 3]);
            report.replicas.iter_mut().for_each(|replica| replica.run_id = run_id.into());
            match primary_status(&[report], "1", &endpoint(1)) {
                PrimaryStatus::Primary(known) => known.aliases,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!([aliases("2"), aliases("")], [1, 0]);
    }

    #[test]
    fn restarted_primary_does_not_count_as_replaced() {
        let of = |reports: &[SentinelReport], run_id, port| primary_status(reports, run_id, &endpoint(port));
        let replacing =
            |report: SentinelReport| SentinelReport { primary: PrimaryInfo { replacing: true, ..report.primary }, ..report };
        assert_eq!(of(&[says(1, "1", &[2]), says(2, "2", &[1])], "1", 1), PrimaryStatus::Replaced, "the latest epoch counts");
        assert_eq!(of(&[says(1, "1", &[2])], "new", 1), PrimaryStatus::Unsettled, "they have yet to look at it");
        let mut looked = says(1, "1", &[2]);
        looked.primary.run_id = "new".into();
        assert_eq!(of(&[says(1, "1", &[2]), looked.clone()], "new", 1), PrimaryStatus::Unsettled, "one of them has");
        let primary = |in_service, given_up| PrimaryStatus::Primary(KnownReplicas { in_service, given_up, aliases: 0 });
        assert_eq!(of(&[looked], "new", 1), primary(vec![endpoint(2)], Vec::new()));
        let down = says(1, "1", &[-2, 3]);
        let listed = of(&[down.clone(), down], "1", 1);
        assert_eq!(listed, primary(vec![endpoint(3)], vec![endpoint(2)]), "one that is down is listed");
        assert_eq!(of(&[says(1, "1", &[2])], "new", 4), PrimaryStatus::Replaced);
        assert_eq!(of(&[replacing(says(1, "1", &[2]))], "new", 1), PrimaryStatus::Replaced);
        let switching = [replacing(says(2, "1", &[2])), says(2, "2", &[1])];
        assert_eq!(of(&switching, "1", 1), PrimaryStatus::Replaced);
        assert_eq!(of(&switching, "2", 2), PrimaryStatus::Unsettled, "the first goes on to name the old one");
        assert_eq!(of(&[], "1", 1), PrimaryStatus::Unsettled);
    }

    #[test]
    fn majority_is_more_than_half_of_all_sentinels() {
        let of = |count: usize, known| is_majority(&vec![says(1, "1", &[]); count], known);
        assert!(!of(0, 3) && !of(1, 3) && of(2, 3) && of(3, 3));
        assert!(!of(1, 1) && of(2, 2), "those that an address does not name count too");
        assert!(!of(2, 4), "those that they have not heard of too");
    }

    #[test]
    fn primary_that_is_being_replaced_is_not_named() {
        assert!(names(1, "1").names("1"));
        assert!(!names(1, "1").names("2"));
        assert!(!PrimaryInfo { replacing: true, ..names(1, "1") }.names("1"));
        let elsewhere = |primary: PrimaryInfo, port, run_id| primary.leads_elsewhere(&endpoint(port), run_id);
        assert!(elsewhere(names(1, "2"), 1, Some("1")) && elsewhere(names(1, "2"), 1, None));
        assert!(!elsewhere(names(1, "1"), 1, Some("1")) && !elsewhere(names(1, "1"), 1, None));
        assert!(!elsewhere(names(1, "1"), 1, Some("new")), "it was restarted");
        assert!(!elsewhere(names(1, "1"), 4, Some("1")), "it has another name");
        assert!(!elsewhere(PrimaryInfo { replacing: true, ..names(1, "1") }, 2, Some("2")), "it names the old one still");
    }

    #[test]
    fn sentinel_replies_are_parsed_in_both_protocols() {
        let text = |text: &str| Value::BulkString(text.into());
        let primary = [
            ("runid", "1"),
            ("ip", "a"),
            ("port", "1"),
            ("config-epoch", "7"),
            ("num-other-sentinels", "2"),
            ("flags", "master"),
        ];
        let replica = [("runid", "2"), ("ip", "a"), ("port", "2"), ("flags", "slave,s_down,disconnected")];
        let map = |fields: &[(&str, &str)]| Value::Map(fields.iter().map(|(name, value)| (text(name), text(value))).collect());
        let flat =
            |fields: &[(&str, &str)]| Value::Array(fields.iter().flat_map(|(name, value)| [text(name), text(value)]).collect());
        for form in [&map as &dyn Fn(&[(&str, &str)]) -> Value, &flat] {
            let read = SentinelReport::read(&form(&primary), &Value::Array(vec![form(&replica)]));
            assert_eq!(read.unwrap(), says(7, "1", &[-2]));
            let replacing = [&primary[..5], &[("flags", "master,failover_in_progress,force_failover")]].concat();
            assert_eq!(PrimaryInfo::read(&form(&replacing)).unwrap(), PrimaryInfo { replacing: true, ..names(7, "1") });
        }
        assert!(PrimaryInfo::read(&map(&primary[1..])).is_err());
        assert!(PrimaryInfo::read(&Value::Nil).is_err());
        assert!(SentinelReport::read(&map(&primary), &Value::Nil).is_err());
        assert!(SentinelReport::read(&map(&primary), &Value::Array(vec![text("?")])).is_err());
    }
}
