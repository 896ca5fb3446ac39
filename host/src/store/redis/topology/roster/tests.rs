use super::*;

const SECOND: Duration = Duration::from_secs(1);
const STREAM: &str = "stream";

/// A roster, and the time of a test.
struct Scene {
    roster: Roster,
    now: Instant,
}

fn address(port: u16) -> Endpoint {
    Endpoint { host: "replica".into(), port }
}

fn following(port: u16) -> Follower {
    Follower { address: address(port), is_online: true, acknowledged: 7, hangs: false }
}

fn report(is_primary: bool, id: &str, previous_id: &str, unlinked_for: Option<Duration>) -> Replication {
    Replication { is_primary, id: id.into(), previous_id: previous_id.into(), offset: 7, unlinked_for, followers: Vec::new() }
}

impl Scene {
    /// The primary has these replicas, whose addresses show this.
    fn new(followers: &[Follower], shown: Shown) -> Self {
        let mut scene = Self { roster: Roster::default(), now: Instant::now() };
        scene.primary_names(followers).replicas_show(shown);
        scene
    }

    fn after(&mut self, time: Duration) -> &mut Self {
        self.now += time;
        self
    }

    fn primary_names(&mut self, followers: &[Follower]) -> &mut Self {
        self.now += Duration::from_millis(1);
        self.roster.record_statement(&Replication { followers: followers.to_vec(), ..report(true, STREAM, "", None) }, self.now);
        self
    }

    fn sentinels_list(&mut self, ports: &[u16]) -> &mut Self {
        self.roster.record_list(&ports.iter().copied().map(address).collect::<Vec<_>>().iter(), self.now);
        self
    }

    fn replicas_show(&mut self, shown: Shown) -> &mut Self {
        for address in self.roster.begin_questions(false, self.now) {
            self.roster.record_answer(&address, shown, self.now, self.now);
        }
        self
    }

    fn count(&self) -> Count {
        self.roster.count(true, self.now)
    }

    fn in_service(&self) -> usize {
        self.count().in_service
    }
}

#[test]
fn replica_that_has_left_is_judged_by_its_own_answer() {
    let cases = [(Shown::Closed, 0), (Shown::Unfit, 0), (Shown::Silent, 1), (Shown::Replica(7), 1), (Shown::Successor, 1)];
    for (shown, in_service) in cases {
        let mut scene = Scene::new(&[following(1)], Shown::Replica(7));
        assert!(scene.primary_names(&[]).count().is_blocked, "it may have been promoted");
        let is_blocked = shown == Shown::Successor;
        assert_eq!(scene.replicas_show(shown).count(), Count { in_service, is_blocked, is_unsettled: false }, "{shown:?}");
        assert!(scene.after(RECENTLY_LEFT).primary_names(&[]).roster.is_empty());
    }
}

#[test]
fn successor_blocks_the_primary_although_another_replica_follows() {
    let mut scene = Scene::new(&[following(1), following(2)], Shown::Replica(7));
    assert!(scene.primary_names(&[following(2)]).replicas_show(Shown::Successor).count().is_blocked);
    assert!(scene.roster.doubts_primary(scene.now));
    assert!(!scene.primary_names(&[following(1), following(2)]).count().is_blocked);
}

#[test]
fn old_answer_does_not_excuse_a_replica() {
    let mut scene = Scene::new(&[following(1)], Shown::Replica(7));
    scene.primary_names(&[]).replicas_show(Shown::Closed);
    assert!(scene.after(MOST_AGE).count().is_blocked);
    scene.roster.begin_questions(false, scene.now);
    assert_eq!(scene.after(PATIENCE).count(), Count { in_service: 1, ..Count::default() });
}

#[test]
fn hidden_replica_that_has_left_stops_locks_only_briefly() {
    for shown in [Shown::Silent, Shown::Hidden, Shown::Closed] {
        let mut scene = Scene::new(&[following(1)], shown);
        assert_eq!(scene.in_service(), 1);
        let count = scene.primary_names(&[]).replicas_show(shown).count();
        assert_eq!(count, Count { in_service: 1, is_blocked: false, is_unsettled: true });
        assert!(scene.roster.doubts_primary(scene.now));
        assert_eq!(scene.after(LEAVING).replicas_show(shown).count(), Count::default(), "{shown:?}");
    }
}

#[test]
fn replica_enters_service_only_after_it_has_loaded_its_copy() {
    let loading = Follower { acknowledged: 0, ..following(1) };
    let mut scene = Scene::new(&[Follower { is_online: false, ..loading.clone() }], Shown::Unfit);
    assert_eq!(scene.count(), Count::default());
    assert_eq!(scene.primary_names(std::slice::from_ref(&loading)).count(), Count::default());
    assert_eq!(scene.primary_names(&[following(1)]).in_service(), 1);

    // A process that has not seen the copy begin has to ask.
    let first_sight = |shown| Scene::new(std::slice::from_ref(&loading), shown);
    assert_eq!(first_sight(Shown::Unfit).in_service(), 0);
    assert_eq!(first_sight(Shown::Replica(0)).after(2 * JOINING).replicas_show(Shown::Replica(0)).in_service(), 1);
    for (shown, time) in [(Shown::Closed, JOINING), (Shown::Silent, SILENCE)] {
        let mut hidden = first_sight(shown);
        assert_eq!([hidden.in_service(), hidden.after(time).replicas_show(shown).in_service()], [1, 0]);
    }
    let stopped = Follower { hangs: true, ..loading.clone() };
    assert_eq!(first_sight(Shown::Silent).after(SILENCE).primary_names(&[stopped]).in_service(), 1);
}

#[test]
fn replica_without_offsets_is_in_service_once_it_has_confirmed() {
    let line = Follower { address: Endpoint { host: "0.0.0.0".into(), port: 0 }, acknowledged: 0, ..following(1) };
    let mut scene = Scene::new(std::slice::from_ref(&line), Shown::Closed);
    scene.roster.record_wait(1);
    assert_eq!(scene.after(RECENTLY_LEFT).primary_names(&[line]).in_service(), 1);
    assert_eq!(scene.roster.holding(0), 0, "an offset that never moves proves nothing");
}

#[test]
fn hanging_replica_is_out_once_the_port_at_which_it_answered_is_closed() {
    let hanging = [Follower { hangs: true, ..following(1) }];
    for (before, in_service) in [(Shown::Replica(7), 0), (Shown::Closed, 1)] {
        let mut scene = Scene::new(&[following(1)], before);
        assert_eq!(scene.primary_names(&hanging).replicas_show(Shown::Closed).in_service(), in_service, "{before:?}");
    }
}

#[test]
fn silent_replica_is_in_service_until_it_is_given_up() {
    let hanging = Follower { hangs: true, ..following(1) };
    let mut scene = Scene::new(&[following(1)], Shown::Silent);
    scene.sentinels_list(&[]);
    assert_eq!(scene.primary_names(std::slice::from_ref(&hanging)).in_service(), 1, "the list is older than the trouble");
    assert_eq!(scene.sentinels_list(&[1]).after(RECENTLY_LEFT).primary_names(&[]).replicas_show(Shown::Silent).in_service(), 1);
    assert_eq!(scene.sentinels_list(&[]).in_service(), 0);
    assert_eq!(scene.primary_names(&[hanging]).sentinels_list(&[]).in_service(), 0);
}

#[test]
fn replica_with_two_addresses_or_two_connections_counts_once() {
    let mut scene = Scene::new(&[following(1)], Shown::Replica(7));
    assert_eq!(scene.sentinels_list(&[2]).count(), Count { in_service: 1, ..Count::default() });
    scene.sentinels_list(&[1]).primary_names(&[following(1), following(1)]);
    assert_eq!(scene.primary_names(&[following(1)]).count(), Count { in_service: 1, ..Count::default() });
    assert_eq!([7, 8].map(|offset| scene.roster.holding(offset)), [1, 0]);
}

#[test]
fn replica_that_can_confirm_in_no_way_does_not_count() {
    let without_wait = |shown, later: Follower| {
        let mut scene = Scene::new(&[following(1)], shown);
        scene.primary_names(&[later]);
        scene.roster.count(false, scene.now).in_service
    };
    let (advanced, hanging) = (Follower { acknowledged: 8, ..following(1) }, Follower { hangs: true, ..following(1) });
    let answers = [Shown::Replica(7), Shown::Hidden, Shown::Silent, Shown::Closed];
    assert_eq!(answers.map(|shown| without_wait(shown, advanced.clone())), [1, 0, 0, 0]);
    assert_eq!([following(1), hanging].map(|later| without_wait(Shown::Silent, later)), [1, 1], "it may have stopped");
    assert_eq!(Scene::new(&[following(0)], Shown::Closed).in_service(), 0, "a tool that copies the stream is no replica");
}

#[test]
fn server_is_a_successor_only_if_it_continues_the_stream() {
    let shown = |is_primary, id, previous, unlinked| Shown::of(&report(is_primary, id, previous, unlinked), STREAM);
    assert_eq!(shown(true, "new", STREAM, None), Shown::Successor);
    assert_eq!(shown(false, "new", STREAM, Some(Duration::ZERO)), Shown::Successor, "it follows the successor");
    assert_eq!(shown(true, "older", "", None), Shown::Unfit, "a former primary");
    assert_eq!(shown(true, STREAM, "", None), Shown::Hidden, "the primary itself");
    assert_eq!(shown(false, STREAM, "", Some(SECOND)), Shown::Replica(7));
    assert_eq!(shown(false, STREAM, "", None), Shown::Unfit, "it has restarted");
    assert_eq!(shown(false, STREAM, "", Some(RECENTLY_LEFT)), Shown::Unfit);
}
