#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails by panicking")]

use super::*;

fn parse_alone(text: &str) -> Result<Address, Error> {
    Address::parse(text, None, false)
}

fn redis(text: &str) -> RedisAddress {
    match parse_alone(text).unwrap() {
        Address::Redis(address) => *address,
        Address::Memory => panic!("{text} is in memory"),
    }
}

fn endpoint(host: &str, port: u16) -> Endpoint {
    Endpoint { host: host.into(), port }
}

#[test]
fn address_parts_are_found_and_decoded() {
    let address = redis("redis://us%40er:p%3Aa%2F%40s@cache.example:7000/3");
    assert_eq!(address.endpoints, [endpoint("cache.example", 7000)]);
    assert_eq!(address.login, Login { user: Some("us@er".into()), password: Some("p:a/@s".into()) });
    assert_eq!((address.database, address.topology, address.tls), (3, Topology::Server, None));
    assert_eq!(redis("redis://:secret@[::1]").login.user, None);
    assert_eq!(redis("redis://[::1]:7").endpoints, [endpoint("::1", 7)]);
    assert_eq!(parse_alone("memory:").unwrap(), Address::Memory);
}

#[test]
fn addresses_of_several_hosts_have_default_ports() {
    let address = redis("redis+sentinel://u:p@a,b:1,c/main/2?sentinel_password=x%26y");
    assert_eq!(address.endpoints, [endpoint("a", 26379), endpoint("b", 1), endpoint("c", 26379)]);
    let login = Login { user: None, password: Some("x&y".into()) };
    assert_eq!((address.topology, address.database), (Topology::Sentinel { service: "main".into(), login }, 2));
    let address = redis("rediss+cluster://a,b?ca=/etc/my%20ca.pem&cert=c&key=k");
    assert_eq!(address.endpoints, [endpoint("a", 6379), endpoint("b", 6379)]);
    let client = Some(("c".into(), "k".into()));
    assert_eq!(address.tls, Some(Tls { roots: Some("/etc/my ca.pem".into()), client, ..Tls::default() }));
}

#[test]
fn address_is_shown_without_its_password() {
    for (text, shown) in [
        ("redis://user:secret@h", "redis://user@h:6379"),
        ("redis://:secret@h/1", "redis://h:6379/1"),
        ("rediss+sentinel://user:secret@a,b/main?sentinel_password=secret", "rediss+sentinel://user@a:26379,b:26379/main"),
        ("redis+cluster://:secret@a,b", "redis+cluster://a:6379,b:6379"),
    ] {
        assert_eq!(redis(text).to_string(), shown);
        assert!(!format!("{:?}", redis(text)).contains("secret"));
    }
}

#[test]
fn address_mistakes_are_named_without_secrets() {
    for (text, part) in [
        ("localhost", "no scheme"),
        ("http://:secret@localhost", "schemes are memory:, redis://"),
        ("redis+ring://a", "schemes are"),
        ("redis:localhost", "no `//`"),
        ("redis://", "names no host"),
        ("redis://secret@host", "user but no password"),
        ("redis://:secret@host:0", "the port"),
        ("redis://:secret@host:70000", "the port"),
        ("redis://::1:6379", "brackets"),
        ("redis://fe80::1", "brackets"),
        ("redis://host/first", "the database"),
        ("redis://host/1/2", "after the database"),
        ("redis://a,b", "several hosts"),
        ("redis+sentinel://a,b", "names no service"),
        ("redis+cluster://a/1", "only one database"),
        ("redis://:sec#ret@host", "%23"),
        ("redis://u:sec?ret@host", "%3F"),
        ("redis://u:secret/9@host", "%2F"),
        ("redis+sentinel://h/s?sentinel_password=sec@ret", "%40"),
        ("redis://host#1", "%23"),
        ("redis://host?ca=x", "not encrypted"),
        ("rediss://host?cert=x", "both files"),
        ("redis://host?timeout=1", "unknown or repeated"),
        ("redis://:%ff@host", "not UTF-8"),
        ("redis+sentinel://h/s?sentinel_password=a&sec=ret", "%26"),
        ("redis+sentinel://h/s?sentinel_password=a&secret", "%26"),
        ("redis://user:a@host?password=b", "keep one"),
        ("redis://host/1?db=1", "keep one"),
        ("redis+cluster://host?db=1", "has only one"),
        ("redis://host?protocol=2", "protocol=3"),
        ("redis://host?verify=ca", "not encrypted"),
        ("redis://host?ssl_cert_reqs=none", "not encrypted"),
        ("redis://host?ssl=true", "use rediss"),
        ("rediss://host?ssl=false", "use redis "),
        ("rediss://host?verify=some", "verify=full"),
        ("rediss://host?ssl_cert_reqs=some", "verify=full"),
        ("rediss://host?verify=ca&ssl_cert_reqs=none", "unknown or repeated"),
        ("redis+sentinel://host/main?sentinel_ca=x", "sentinel_tls=yes"),
        ("redis+sentinel://host/main?sentinel_tls=maybe", "sentinel_tls=no"),
        ("redis://host?socket_timeout=5", "connect_timeout"),
        ("redis://host?keyPrefix=a", "`prefix`"),
        ("redis-sentinel://host/0#main", "redis+sentinel://"),
        ("tcp://host:6379", "write redis://"),
        ("rediss+unix:///run/redis.sock", "cannot be encrypted"),
        ("unix://run/redis.sock", "absolute path"),
        ("unix://", "absolute path"),
        ("redis://%2Frun%2Fredis.sock", "unix:///path"),
        ("memory:big", "after `memory:`"),
    ] {
        let error = parse_alone(text).unwrap_err().to_string();
        assert!(error.contains(part), "{text}: {error}");
        assert!(!error.contains("sec") && !error.contains("ret"), "{text}: {error}");
    }
}

#[test]
fn insecure_fragment_of_other_clients_has_its_own_error() {
    assert!(parse_alone("rediss://host/#insecure").unwrap_err().to_string().contains("verify=none"));
}

#[test]
fn unix_sockets_are_addresses() {
    let login = Login { user: Some("us er".into()), password: Some("p@ss".into()) };
    for text in [
        "unix://us%20er:p%40ss@/run/my%20redis.sock?db=2",
        "redis+unix:///run/my%20redis.sock?user=us%20er&password=p%40ss&database=2",
        "valkey+unix://us%20er@/run/my%20redis.sock?pass=p%40ss&db=2",
    ] {
        let address = redis(text);
        assert_eq!(address.endpoints.first().and_then(Endpoint::socket), Some("/run/my redis.sock"));
        assert_eq!((&address.login, address.database, &address.topology), (&login, 2, &Topology::Server));
        assert_eq!(address.to_string(), "unix://us er@/run/my redis.sock?db=2");
    }
    assert_eq!(redis("unix:///redis.sock").to_string(), "unix:///redis.sock");
}

#[test]
fn address_forms_of_other_clients_are_accepted() {
    let plain = redis("redis://:p@host/1");
    for text in [
        " redis://:p@host/1\n",
        "valkey://:p@host/1",
        "REDIS://:p@host:6379?db=1&protocol=3",
        "redis://host?password=p&db=1&protocol=resp3&max_connections=10&clientName=x&ssl=false",
    ] {
        assert_eq!(redis(text), plain, "{text}");
    }
    let encrypted = redis("rediss://host?ca=/ca.pem&cert=/c&key=/k");
    for text in [
        "valkeys://host?ca=/ca.pem&cert=/c&key=/k&verify=full",
        "rediss://host?ssl_ca_certs=/ca.pem&ssl_certfile=/c&ssl_keyfile=/k&ssl_cert_reqs=required&ssl_check_hostname=true",
        "rediss://host?ca=/ca.pem&cert=/c&key=/k&ssl_cert_reqs=CERT_OPTIONAL&ssl=true",
    ] {
        assert_eq!(redis(text), encrypted, "{text}");
    }
    assert_eq!(redis("valkeys+sentinel://a,b/main"), redis("rediss+sentinel://a,b/main"));
    assert_eq!(redis("valkey+cluster://a,b?db=0"), redis("redis+cluster://a,b"));
}

#[test]
fn certificate_checks_can_be_chosen() {
    for (query, verify) in [
        ("verify=ca", Verify::Authority),
        ("verify=none", Verify::Nothing),
        ("ssl_cert_reqs=none", Verify::Nothing),
        ("ssl_cert_reqs=none&ssl_check_hostname=false", Verify::Nothing),
        ("ssl_cert_reqs=required&ssl_check_hostname=false", Verify::Authority),
        ("skip_verify=true", Verify::Nothing),
        ("verifyPeer=CA", Verify::Authority),
    ] {
        let text = format!("rediss://host?{query}");
        assert_eq!(redis(&text).tls.unwrap().verify, verify, "{query}");
    }
    let named = redis("rediss://10.0.0.1?server_name=cache.example.com").tls.unwrap();
    assert_eq!((named.server_name.as_deref(), named.verify), (Some("cache.example.com"), Verify::Full));
}

#[test]
fn sentinels_have_their_own_tls_settings() {
    let both = redis("rediss+sentinel://a/main?ca=x&verify=ca&server_name=n");
    let (servers, sentinels) = (both.tls.unwrap(), both.sentinel_tls.unwrap());
    assert_eq!(sentinels, Tls { server_name: None, ..servers });
    assert_eq!(redis("rediss+sentinel://a/main?sentinel_tls=no").sentinel_tls, None);
    let one = redis("redis+sentinel://a/main?sentinel_tls=yes&sentinel_ca=x&sentinel_verify=ca&sentinel_server_name=n");
    let sentinels = one.sentinel_tls.unwrap();
    assert_eq!((one.tls, sentinels.roots, sentinels.verify), (None, Some("x".into()), Verify::Authority));
    assert_eq!(sentinels.server_name.as_deref(), Some("n"));
}

#[test]
fn user_can_have_a_password_outside_the_address() {
    assert!(parse_alone("redis://app@host").unwrap_err().to_string().contains("apart"));
    let Address::Redis(address) = Address::parse("redis://app@host", None, true).unwrap() else { panic!() };
    assert_eq!(address.login, Login { user: Some("app".into()), password: None });
    let alone = Address::parse("redis://host", Some("app"), false).unwrap_err();
    assert!(alone.to_string().contains("no password"), "{alone}");
    Address::parse("memory:", Some("app"), true).unwrap();
}
