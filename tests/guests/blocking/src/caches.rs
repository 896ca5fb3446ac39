//! Tests of caches.

use std::time::Duration;

use bellwether_guest::blocking::{Cache, CacheOptions, ComputeError, Error, Found, Result, Ttl};
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Forecast {
    city: String,
    degrees: Vec<f32>,
}

fn forecast(city: &str) -> Forecast {
    Forecast { city: city.to_owned(), degrees: vec![-1.5, 0.0, 21.25] }
}

pub(crate) fn values() -> Result<()> {
    let cache = Cache::open_with("values", CacheOptions::default().expire(Duration::from_hours(1)))?;
    assert_eq!(cache.get::<Forecast>("oslo")?, None);
    cache.set("oslo", &forecast("Oslo"))?;
    assert_eq!(cache.get("oslo")?, Some(forecast("Oslo")));
    assert!(matches!(cache.get::<u64>("oslo"), Err(Error::Decode { .. })));
    assert!(matches!(cache.ttl("oslo")?, Ttl::Remaining(time) if time > Duration::from_mins(50)));

    cache.set_many([("quito", forecast("Quito")), ("athens", forecast("Athens"))])?;
    let found = cache.get_many::<Forecast>(["athens", "nowhere", "quito"])?;
    assert_eq!(found, [Some(forecast("Athens")), None, Some(forecast("Quito"))]);
    cache.set_many_for([("minute", 1)], Duration::from_mins(1))?;
    cache.set_bytes("logo", &[0, 159, 146, 150], None)?;
    assert_eq!(cache.get_bytes("logo")?, Some(vec![0, 159, 146, 150]));

    let second = cache.with_content(&("norwegian", 2))?;
    second.set("page", "second")?;
    assert_eq!(second.get::<String>("page")?.as_deref(), Some("second"));
    assert!(!cache.exists("page")? && second.delete("page")?);
    assert_eq!((cache.delete_many(["oslo", "nowhere"])?, cache.delete_pattern("q*")?, cache.clear()?), (1, 1, 3));
    Ok(())
}

pub(crate) fn computing() -> Result<()> {
    let cache = Cache::open("computing")?;
    let next = cache.with_version(2)?;
    next.set("oslo", "another type")?;
    assert_eq!((next.get_or_insert_with("oslo", || 1)?, next.get("oslo")?), (1, Some(1)));
    let failed = cache.get_or_try_insert_with("oslo", || Err::<Forecast, _>("no connection"));
    assert_eq!(failed, Err(ComputeError::Compute("no connection")));
    assert_eq!(cache.get_or_try_insert_with("oslo", || Ok::<_, Error>(forecast("Oslo"))), Ok(forecast("Oslo")));
    assert_eq!(cache.get_or_insert_with("oslo", || forecast("Bergen")), Ok(forecast("Oslo")));
    let own = cache.get_or_try_insert_with_expiry("token", || Ok::<_, Error>((1, Duration::from_mins(1))));
    assert_eq!(own, Ok(1));
    assert!(matches!(cache.ttl("token")?, Ttl::Remaining(_)));

    let Found::Vacant(vacancy) = cache.lookup::<Forecast>("quito", Duration::ZERO)? else { panic!("the entry should be vacant") };
    assert!(matches!(cache.lookup::<Forecast>("quito", Duration::from_millis(5))?, Found::Busy));
    assert!(vacancy.fill(&forecast("Quito"), None)?);
    let Found::Vacant(vacancy) = cache.lookup::<Forecast>("athens", Duration::ZERO)? else {
        panic!("the entry should be vacant")
    };
    assert!(vacancy.fail("no connection", Duration::from_mins(1))?);
    let failed = cache.get_or_try_insert_with("athens", || Ok::<_, Error>(forecast("Athens")));
    assert_eq!(failed, Err(ComputeError::Failed("no connection".into())));

    let within = cache.get_or_try_insert_with("itself", || cache.get_or_insert_with("itself", || 1));
    assert!(matches!(within, Err(ComputeError::Compute(Error::Invalid(why))) if why.contains("within its own computation")));
    Ok(())
}

pub(crate) fn tags() -> Result<()> {
    let cache = Cache::open("tags")?;
    let tagged = cache.with_tags(["north"]);
    tagged.set("oslo", &forecast("Oslo"))?;
    tagged.set_many([("bergen", forecast("Bergen"))])?;
    assert_eq!(tagged.get_or_insert_with("tromsø", || forecast("Tromsø"))?, forecast("Tromsø"));
    assert!(cache.invalidate_tag("north")?);
    assert_eq!(cache.get_many::<Forecast>(["oslo", "bergen", "tromsø"])?, [None, None, None]);
    Ok(())
}

pub(crate) fn batches() -> Result<()> {
    let cache = Cache::open("batches")?;
    cache.set("oslo", &forecast("Kristiania"))?;
    cache.set("quito", "another type")?;
    let values = cache.get_or_insert_many_with(["athens", "oslo", "quito", "athens"], |missing| {
        assert_eq!(missing, ["athens", "quito"]);
        assert!(matches!(cache.get_or_insert_with("quito", || forecast("within")), Err(Error::Invalid(_))));
        missing.into_iter().map(forecast).collect()
    });
    assert_eq!(values?, ["athens", "Kristiania", "quito", "athens"].map(forecast));
    assert_eq!(cache.get("quito")?, Some(forecast("quito")));
    let failed = cache.get_or_try_insert_many_with(["oslo", "lima"], |_| Err::<Vec<Forecast>, _>("no luck"));
    assert_eq!(failed, Err(ComputeError::Compute("no luck")));
    Ok(())
}
