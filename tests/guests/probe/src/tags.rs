//! Commands for tags.

use crate::bindings::bellwether::core::cache::{Cache, Outcome, Vacancy};
use crate::caches::open;
use crate::contract::{Error, set_options};

pub(crate) async fn run(args: &[&str]) {
    match args {
        ["life", name] => life(name).await,
        ["limits", name] => limits(name).await,
        ["large", name] => large(name).await,
        ["many", name, count] => many(name, count.parse().unwrap()).await,
        ["set", name, tag] => println!("{:?}", open(name).set_tagged(key(), vec![1], tags(&[tag])).await),
        ["invalidate", name, tag] => match Cache::named(name) {
            Ok(cache) => println!("{:?}", cache.invalidate_tag((*tag).to_owned()).await),
            Err(why) => println!("open {why:?}"),
        },
        other => panic!("the probe cannot do {other:?} with tags"),
    }
}

fn key() -> String {
    "key".to_owned()
}

fn tags(tags: &[&str]) -> Vec<String> {
    tags.iter().map(|&tag| tag.to_owned()).collect()
}

fn numbered(numbers: std::ops::Range<u8>) -> Vec<String> {
    numbers.map(|number| number.to_string()).collect()
}

async fn looked_up(cache: &Cache, tags: Vec<String>) -> Result<Vacancy, Error> {
    match cache.lookup_tagged(key(), 0, tags).await? {
        Outcome::Vacant(vacancy) => Ok(vacancy),
        Outcome::Hit(_) | Outcome::Busy | Outcome::Failed(_) => panic!("there is nothing to compute"),
    }
}

async fn vacant(cache: &Cache, tags: Vec<String>) -> Vacancy {
    looked_up(cache, tags).await.unwrap()
}

async fn life(name: &str) {
    let cache = open(name);
    let one = || vec![1];
    println!("set {:?}", cache.set_tagged(key(), one(), tags(&["x", "y", "x"])).await);
    println!("set {:?}", cache.set_many(vec![("other".to_owned(), one())], set_options(Some(60_000), tags(&["y"]))).await);
    println!("get {:?}", cache.get_one(key(), None).await);
    println!("invalidate {:?}", cache.invalidate_tag("x".to_owned()).await);
    println!("invalidate {:?}", cache.invalidate_tag("x".to_owned()).await);
    println!("many {:?}", cache.get_many(vec![key(), "other".to_owned()], None).await);
    println!("exists {:?}", cache.exists(key(), None).await);
    let vacancy = vacant(&cache, tags(&["x"])).await;
    println!("fill {:?}", vacancy.fill_tagged(one(), None, tags(&["z"])).await);
    println!("invalidate {:?}", cache.invalidate_tag("z".to_owned()).await);
    let vacancy = vacant(&cache, tags(&["x"])).await;
    println!("invalidate {:?}", cache.invalidate_tag("x".to_owned()).await);
    println!("fill {:?}", vacancy.fill_one(one(), None).await);
    println!("get {:?}", cache.get_one(key(), None).await);
    println!("empty {:?}", cache.set_tagged(key(), one(), tags(&[""])).await);
    println!("long {:?}", cache.invalidate_tag("x".repeat(129)).await);
    let many = (0..17).map(|n| n.to_string()).collect();
    println!("many {:?}", cache.set_tagged(key(), one(), many).await);
}

/// Makes every call that takes tags, once with too many tags and once with a tag that is too long. None may have an effect.
async fn limits(name: &str) {
    let cache = open(name);
    let value = || vec![1];
    for (what, tags) in [("many", numbered(0..17)), ("long", vec!["x".repeat(129)])] {
        println!("{what} set {:?}", cache.set_tagged(key(), value(), tags.clone()).await);
        println!(
            "{what} set-many {:?}",
            cache.set_many(vec![(key(), value()), ("other".to_owned(), value())], set_options(None, tags.clone())).await
        );
        println!("{what} lookup {:?}", looked_up(&cache, tags.clone()).await.map(|_| ()));
        println!("exists {:?}", cache.exists(key(), None).await);
        let vacancy = vacant(&cache, numbered(0..15)).await;
        println!("{what} fill {:?}", vacancy.fill_tagged(value(), None, tags).await);
        println!("fill {:?}", vacancy.fill_tagged(value(), None, numbered(14..16)).await);
        println!("invalidate {:?}", cache.invalidate_tag("15".to_owned()).await);
        println!("get {:?}", cache.get_one(key(), None).await);
    }
}

/// Sets values that are too large, with tags.
async fn large(name: &str) {
    let cache = open(name);
    let large = || [&[0x5a, 0x01, 0x10, 0, 0][..], &vec![0; 0x0110_0000]].concat();
    println!("set {:?}", cache.set_tagged(key(), vec![1], tags(&["x"])).await);
    println!("large {:?}", cache.set_tagged(key(), large(), tags(&["y"])).await);
    println!(
        "large {:?}",
        cache.set_many(vec![("other".to_owned(), vec![1]), (key(), large())], set_options(None, tags(&["y"]))).await
    );
    println!("get {:?}", cache.get_one(key(), None).await);
    println!("invalidate {:?}", cache.invalidate_tag("x".to_owned()).await);
    println!("get {:?}", cache.get_one(key(), None).await);
    let vacancy = vacant(&cache, tags(&["x"])).await;
    println!("large {:?}", vacancy.fill_tagged(large(), None, tags(&["y"])).await);
    println!("fill {:?}", vacancy.fill_tagged(vec![2], None, tags(&["y"])).await);
    println!("get {:?}", cache.get_one(key(), None).await);
}

/// Sets an entry with many tags of 100 bytes.
async fn many(name: &str, count: usize) {
    let tags = (0..count).map(|number| format!("{number:0100}")).collect();
    println!("{:?}", open(name).set_tagged(key(), vec![1], tags).await);
}
