//! Resource limits for guests.

use bellwether::runtime::ComponentSource;

use super::*;

#[tokio::test]
async fn guest_ends_at_its_deadline_whatever_it_does() {
    let (runtime, _keeps_the_code) = probe().await;
    let deadline = Duration::from_millis(300);
    for doing in ["lock hold-and hang a", "lock hold-and loop a", "misbehave print"] {
        let ran = run_under(&runtime, doing, within(CallLimits::default().deadline(deadline))).await;
        assert!(
            matches!(ran.end, Err(GuestError::Deadline { deadline: said, .. }) if said == deadline),
            "{doing}: {:?}",
            ran.end
        );
        runtime.wait_idle().await;
        assert!(!is_held(&runtime.locks(), "a").await, "{doing}");
    }
}

#[tokio::test]
async fn guest_that_computes_lets_others_run() {
    // All guests run on one thread.
    let (_runtime, guest) = probe().await;
    let endless = run(&guest, "misbehave loop");
    let other = run(&guest, "cache concurrent a 100");
    tokio::select! {
        ran = endless => panic!("{ran:?}"),
        ran = other => assert_eq!(ran.lines(), ["set 100", "get 100"]),
    }
}

#[tokio::test]
async fn guest_that_needs_too_much_memory_has_its_own_error() {
    let (runtime, guest) = probe().await;
    let memory = 32 << 20;
    let ran = run_under(&runtime, "misbehave allocate", within(CallLimits::default().memory(memory))).await;
    let Err(GuestError::Memory { max, message, .. }) = &ran.end else { panic!("{ran:?}") };
    assert_eq!(*max, memory);
    assert!(message.contains("unreachable"), "the error should contain the trap: {message}");
    // This is not enough memory to start.
    let tenant = unlisted(&runtime, within(CallLimits::default().memory(65_536)));
    let why = tenant.load(&*PROBE).await.unwrap_err().to_string();
    assert!(why.contains("does not start") && why.contains("`memory`"), "{why}");
    let untried = tenant.load(ComponentSource::from(&*PROBE).without_trial_start()).await.unwrap();
    let ran = run(&untried, "say hello").await;
    assert!(matches!(ran.end, Err(GuestError::Memory { max: 65_536, .. })), "{ran:?}");
    let ran = run(&guest, "misbehave overflow").await;
    assert!(matches!(ran.end, Err(GuestError::Trapped { .. })), "{ran:?}");
}

#[tokio::test]
async fn guest_that_opens_a_hundred_thousand_locks_is_limited() {
    let (runtime, guest) = probe().await;
    let ran = run(&guest, "misbehave open 100000").await;
    assert_eq!(
        ran.lines(),
        [
            "10000 opened, then Error::Limit(\"open locks, guards, caches and vacancies: at most 10000 are allowed at once (`resources`)\")"
        ]
    );
    let ran = run_under(&runtime, "misbehave open 4", within(CallLimits::default().resources(3))).await;
    assert!(ran.lines()[0].starts_with("3 opened, then Error::Limit("), "{ran:?}");
}

#[tokio::test]
async fn guest_calls_and_their_arguments_are_limited() {
    let (runtime, _keeps_the_code) = probe().await;
    let ran = run_under(&runtime, "misbehave call 20", within(CallLimits::default().calls(15))).await;
    assert_eq!(
        ran.lines(),
        ["15 waited, 5 refused: Some(Error::Limit(\"calls in flight: at most 15 are allowed at once (`calls`)\"))"]
    );
    let ran = run_under(&runtime, "misbehave hand-in 1 1000", within(CallLimits::default().bytes(1000))).await;
    assert!(ran.lines()[0].starts_with("1 refused: Some(Error::Limit(\"bytes of arguments in flight"), "{ran:?}");
    let ran = run_under(&runtime, "misbehave hand-in 1 100000", within(CallLimits::default().call_bytes(50_000)));
    assert!(matches!(ran.await.end, Err(GuestError::Trapped { .. })));
}

#[tokio::test]
async fn guest_locks_are_limited_in_names_and_leases() {
    let (runtime, _keeps_the_code) = probe().await;
    let few = load_under(&runtime, within(CallLimits::default().lock_names(3))).await;
    let why =
        "3 opened, then Error::Limit(\"lock names that are used within a day (`lock_names`): at most 3 are allowed at once\")";
    assert_eq!(run(&few, "misbehave open 4").await.lines(), [why]);
    assert_eq!(run(&few, "misbehave open 3").await.lines(), ["3 opened"], "each run has its own count");

    let short = load_under(&runtime, within(CallLimits::default().max_lease(Duration::from_mins(1)))).await;
    assert_eq!(run(&short, "lock options simple 60000 renew unfair 200").await.lines(), ["Ok(())"]);
    assert_eq!(run(&short, "lock options simple none keep unfair 200").await.lines(), ["Ok(())"]);
    let refused = run(&short, "lock options simple 60001 renew unfair 200").await;
    assert!(refused.lines()[0].starts_with("Err(Error::Denied(\"a lease of 1m1ms, over the `max_lease` of 1m"), "{refused:?}");
    // The probe extends a lease of 30 s by a minute.
    let life = run(&short, "lock life a").await;
    assert!(life.lines().iter().any(|line| line.starts_with("extend Err(Error::Denied(\"a lease of 1m")), "{life:?}");
}

#[tokio::test]
async fn guest_that_writes_too_much_is_refused() {
    let runtime = builder().build().await.unwrap();
    let guest = load_under(&runtime, within(CallLimits::default().write_bytes(10_000))).await;
    let ran = run(&guest, "misbehave fill 1000").await;
    let line = ran.lines()[0];
    assert!(
        line.contains("Error::Limit(\"bytes that are written to caches within a day (`write_bytes`): at most 10000"),
        "{line}"
    );
    let stats = runtime.caches().cache("pages").open().unwrap().stats(u64::MAX).await.unwrap();
    assert!((1_000..10_000).contains(&stats.bytes), "{stats:?}");
    assert_eq!(run(&guest, "misbehave fill 1").await.lines(), ["1 set"], "each run has its own quota");
}

#[tokio::test]
async fn guest_that_prints_too_much_is_ended() {
    let runtime = builder().build().await.unwrap();
    let guest = load_under(&runtime, within(CallLimits::default().output(10_000))).await;
    let ran = run(&guest, "misbehave print").await;
    assert!(
        matches!(&ran.end, Err(GuestError::Output { why, .. }) if why.contains("10000 bytes") && why.contains("`output`")),
        "{ran:?}"
    );
    assert!(ran.stdout.len() <= 10_000, "{}", ran.stdout.len());
    assert_eq!(run(&guest, "say hello").await.lines(), ["hello"]);
}

#[tokio::test]
async fn guest_output_beyond_the_limit_is_counted() {
    let (_runtime, guest) = probe().await;
    let stdout = Capture::new(4);
    guest.run(GuestRun::default().args(["say", "a long text"]).stdout(Output::Capture(stdout.clone()))).await.unwrap();
    assert_eq!((stdout.text().as_str(), stdout.lost()), ("a lo", 8));
}
