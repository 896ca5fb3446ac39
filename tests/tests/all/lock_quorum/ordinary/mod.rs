//! Ordinary locks on a primary with replicas: one of these confirms them, and none that is lost stops them.

use bellwether::error::{Unavailable, UnavailableReason};
use bellwether::lock::Confirmation;

use super::*;

mod availability;
mod safety;
mod ways;

/// The longest pause that the loss of a replica may cause.
const PAUSE: Duration = Duration::from_secs(2);

/// An address at which no replica can be reached.
const HIDDEN: [&str; 2] = ["replica-announce-port", "1"];

/// Acquires and releases a lock without a wait.
async fn cycle(locks: &Locks, name: &str) -> Result<(), Error> {
    locks.lock(name).try_acquire().await?.expect("the lock is free").release().await
}

/// Acquires and releases a lock of each type, and returns the outcomes.
async fn cycle_each_type(locks: &Locks) -> Vec<Result<(), Error>> {
    let handles = [locks.lock("plain"), locks.lock("fair").fair(true), locks.read_lock("read"), locks.write_lock("write")];
    let handles = handles.into_iter().chain([locks.permit("permit", 2), locks.lock("for ever").no_lease()]);
    let single = handles.map(async |lock| lock.try_acquire().await?.expect("the lock is free").release().await);
    let several = async { locks.multi_lock(["{a}1", "{a}2"]).try_acquire().await?.expect("the locks are free").release().await };
    let (mut outcomes, several) = tokio::join!(futures_util::future::join_all(single), several);
    outcomes.push(several);
    outcomes
}

fn is_unconfirmed<T>(outcome: &Result<T, Error>) -> bool {
    matches!(outcome, Err(Error::Unavailable(Unavailable { why: UnavailableReason::Unconfirmed(_), .. })))
}

async fn confirmation(locks: &Locks) -> Confirmation {
    locks.confirmations().await.unwrap()[0].1
}

/// Adds a replica with this line of configuration.
fn replica_with(primary: &Server, line: &[&str]) -> Server {
    acknowledging(primary, ServerOptions::following(primary.port()).with(line))
}

/// Starts a replica, and waits until the primary has its acknowledgement.
fn acknowledging(primary: &Server, options: ServerOptions) -> Server {
    let before = primary.info("connected_slaves").unwrap();
    let replica = Server::start_with(options).unwrap();
    let mut connection = primary.connection().unwrap();
    until("the replica to acknowledge a write", || {
        let (acks,): (u64,) =
            redis::pipe().set("followed", 1).ignore().cmd("WAIT").arg(before + 1).arg(50).query(&mut connection)?;
        // A write before the first replica has the offset 0, for which Valkey counts a replica that still loads its copy.
        Ok((acks > before && !primary.command::<String>(&["INFO", "replication"])?.contains(",offset=0,")).then_some(()))
    })
    .unwrap();
    replica
}

fn deny(server: &Server, command: &str) {
    server.command::<()>(&["ACL", "SETUSER", "default", &format!("-{command}")]).unwrap();
}

/// How often a server has run a command.
fn calls(server: &Server, command: &str) -> u64 {
    let stats: String = server.command(&["INFO", "commandstats"]).unwrap();
    let count = stats.split_once(&format!("cmdstat_{command}:calls=")).and_then(|(_, rest)| rest.split(',').next());
    count.map_or(0, |count| count.parse().unwrap())
}
