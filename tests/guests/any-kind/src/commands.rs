//! The commands. A semicolon separates them, and spaces separate their words.

use std::cell::RefCell;
use std::error::Error;
use std::hint::black_box;
use std::io::Write as _;
use std::mem::forget;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use bellwether_guest::blocking::{Cache, CacheOptions, Guard, Lock, LockOptions};
use wasip2::http::outgoing_handler;
use wasip2::http::types::{ErrorCode, Fields, IncomingResponse, Method, OutgoingRequest, Scheme};

static COUNT: AtomicU32 = AtomicU32::new(0);

thread_local! {
    static KEPT: RefCell<Option<Kept>> = const { RefCell::new(None) };
}

/// Handles for later commands.
struct Kept {
    cache: Cache,
    lock: Lock,
    guard: Option<Guard>,
}

impl Kept {
    fn perform(&mut self, command: &str) -> Result<(), Box<dyn Error>> {
        match command {
            "get" => drop(self.cache.get::<String>("key")?),
            "set" => self.cache.set("key", "value")?,
            "acquire" => self.guard = Some(self.lock.acquire()?),
            "renew" => self.guard.as_ref().unwrap().renew()?,
            "release" => self.guard.take().unwrap().release()?,
            _ => panic!("there is no command {command:?} for kept handles"),
        }
        Ok(())
    }
}

/// Returns the last answer or the first error.
pub(crate) fn perform(commands: &str) -> String {
    commands.split(';').try_fold(String::new(), |_, command| perform_one(command)).unwrap_or_else(|why| format!("{why:?}"))
}

fn perform_one(command: &str) -> Result<String, Box<dyn Error>> {
    let lock = |name| Lock::open(name, LockOptions::default().lease(Duration::from_hours(1)));
    let through = |serializer: &str| Cache::open_with(serializer, CacheOptions::default().serializer(serializer));
    match command.split_whitespace().collect::<Vec<_>>()[..] {
        ["nothing"] => {}
        ["build"] => return Ok("build 1".to_owned()),
        ["count"] => return Ok((COUNT.fetch_add(1, Relaxed) + 1).to_string()),
        ["env"] => return Ok(format!("{:?}", wasip2::cli::environment::get_environment())),
        ["open", name] => forget(lock(name)?),
        ["hold", name] => forget(lock(name)?.acquire()?),
        ["hold-as", class, name] => forget(Lock::open_as(class, name, None, LockOptions::default())?.acquire()?),
        ["hand-over", name] => drop(lock(name)?.acquire()?.hand_over()?),
        ["keep", cache, name] => KEPT.set(Some(Kept { cache: Cache::open(cache)?, lock: lock(name)?, guard: None })),
        ["keep-as", class, name] => {
            let lock = Lock::open_as(class, name, None, LockOptions::default())?;
            KEPT.set(Some(Kept { cache: Cache::open("pages")?, lock, guard: None }));
        }
        ["kept", command] => KEPT.with_borrow_mut(|kept| kept.as_mut().unwrap().perform(command))?,
        ["claim", key] => forget(Cache::open("pages")?.lookup::<String>(key, Duration::ZERO)?),
        ["keep-caches", count] => {
            for _ in 0..count.parse::<u32>()? {
                forget(Cache::open("pages")?);
            }
        }
        ["say", text] => {
            print!("{text}");
            std::io::stdout().flush()?;
        }
        ["pass", name] => drop(lock(name)?.acquire()?),
        ["set", cache, key, value] => Cache::open(cache)?.set(key, value)?,
        ["get", cache, key] => return Ok(Cache::open(cache)?.get(key)?.unwrap_or_else(|| "missing".to_owned())),
        ["clear", cache] => return Ok(Cache::open(cache)?.clear()?.to_string()),
        ["fill", bytes] => {
            let noise = wasip2::random::insecure::get_insecure_random_bytes(bytes.parse()?);
            Cache::open("pages")?.set_bytes("noise", &noise, None)?;
        }
        ["set-through", serializer, ref words @ ..] => through(serializer)?.set_bytes("key", words.join(" ").as_bytes(), None)?,
        ["get-through", serializer] => drop(through(serializer)?.get_bytes("key")?),
        ["read", path] => return Ok(std::fs::read_to_string(path)?),
        ["write", path, text] => std::fs::write(path, text)?,
        ["connect", address] => drop(std::net::TcpStream::connect(address)?),
        ["fetch", address] => return Ok(fetch(address)?.status().to_string()),
        ["trace", address] => drop(send(&Method::Trace, address)?),
        ["keep-response", address] => forget(fetch(address)?),
        ["download", address, begun] => {
            let response = fetch(address)?;
            let body = response.consume().unwrap();
            forget(lock(begun)?.acquire()?);
            body.stream().unwrap().blocking_read(1)?;
        }
        ["allocate", mib] => forget(black_box(Vec::<u8>::with_capacity(mib.parse::<usize>()? << 20))),
        ["be-refused", mib] => assert!(black_box(&mut Vec::<u8>::new()).try_reserve(mib.parse::<usize>()? << 20).is_err()),
        ["keep-fields", count] => {
            let field = [("large".to_owned(), vec![b'x'; 50_000])];
            for _ in 0..count.parse::<u32>()? {
                forget(Fields::from_list(&field)?);
            }
        }
        ["compute", steps] => (0..steps.parse::<u64>()?).for_each(|step| _ = black_box(step)),
        ["print"] => println!("{}", "x".repeat(1_000)),
        ["sleep"] => std::thread::sleep(Duration::from_hours(1)),
        ["repeat", ref words @ ..] => loop {
            perform_one(&words.join(" "))?;
        },
        ["panic", text] => panic!("{text}"),
        ["exit"] => std::process::exit(1),
        _ => panic!("there is no command {command:?}"),
    }
    Ok("ok".to_owned())
}

fn fetch(address: &str) -> Result<IncomingResponse, ErrorCode> {
    send(&Method::Get, address)
}

fn send(method: &Method, address: &str) -> Result<IncomingResponse, ErrorCode> {
    let request = OutgoingRequest::new(Fields::new());
    request.set_method(method).unwrap();
    request.set_scheme(Some(&Scheme::Http)).unwrap();
    request.set_authority(Some(address)).unwrap();
    request.set_path_with_query(Some("/")).unwrap();
    let response = outgoing_handler::handle(request, None)?;
    response.subscribe().block();
    response.get().unwrap().unwrap()
}
